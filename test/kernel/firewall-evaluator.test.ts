import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { readForeignRules } from "../../diagnosis/firewall/read.ts";
import type { Flow } from "../../diagnosis/firewall/ruleset.ts";
import { evaluateRuleset } from "../../diagnosis/firewall/verdict.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { openLinux } from "../../kernel/linux.ts";
import { readDefaultDenyChains } from "../../kernel/nft/default-deny.ts";
import { NftListing } from "../../kernel/nft/listing.ts";
import { ClientSocket } from "../../kernel/sockets/client.ts";
import { parseIp } from "../../lib/address.ts";
import {
  DECIDABLE_MATCHES,
  declareTable,
  generateRuleset,
  OPAQUE_MATCHES,
  PROBE_PORTS,
} from "../support/diagnosis/firewall-generator.ts";
import { Namespaces } from "../support/kernel/namespaces.ts";
import { byLevel } from "../support/level.ts";
import { skipBecause } from "../support/needs-root.ts";
import { seededRandom } from "../support/random.ts";
import { SEED } from "../support/seed.ts";
import { TEST_LIMIT_MS, until } from "../support/wait.ts";

const RULESETS = byLevel(150, 3000);
const PATHS = [
  ...["127.0.0.1", "::1"].flatMap((ip) => [
    { hook: "input", incoming: "lo", from: ip, to: ip } as const,
    { hook: "output", outgoing: "lo", from: ip, to: ip } as const,
  ]),
  { hook: "forward", incoming: "in0", outgoing: "out0", from: "10.1.0.2", to: "10.2.0.2" } as const,
  { hook: "forward", incoming: "in0", outgoing: "out0", from: "fd01::2", to: "fd02::2" } as const,
];
const ALL_FLOWS: readonly Flow[] = PATHS.flatMap((path) =>
  (["udp", "tcp"] as const).flatMap((protocol) => {
    const flow = { ...path, protocol, port: PROBE_PORTS.destination, sourcePort: PROBE_PORTS.source };
    return [flow, { ...flow, state: "untracked" }];
  }),
);
const FLOWS = ALL_FLOWS.filter(({ hook }) => hook === "input");
const ROUTER = `link set in0 up
link add out0 up type veth peer name out1
link set out1 up
address add 10.1.0.1/24 dev in0
address add fd01::1/64 dev in0 nodad
route add 10.2.0.0/24 dev out0
route add fd02::/64 dev out0`;
/** Permanent neighbor entries keep the rules under test from blocking neighbor discovery. */
const CLIENT = `link add eth0 type veth peer name in0 address 02:00:00:00:00:01 netns HOST
link set eth0 up
address add 10.1.0.2/24 dev eth0
address add fd01::2/64 dev eth0 nodad
neighbor add 10.1.0.1 lladdr 02:00:00:00:00:01 dev eth0
neighbor add fd01::1 lladdr 02:00:00:00:00:01 dev eth0
route add default via 10.1.0.1
route add default via fd01::1`;
const IPTABLES_RULES = [
  "-m conntrack --ctstate NEW -j DROP",
  "-m conntrack ! --ctstate NEW -j DROP",
  "-m conntrack --ctstate RELATED,ESTABLISHED -j DROP",
  "-m state --state UNTRACKED -j DROP",
  "-p udp -m comment --comment x -j REJECT",
  "-j LOG",
];
const INPUT = "type filter hook input priority 0 ;";

describe("the firewall evaluator against the kernel", function () {
  this.timeout(TEST_LIMIT_MS);
  let directory: string;
  let namespaces: Namespaces;
  let kernel: Kernel;
  let client: Kernel;

  const execute = (place: Kernel, command: string, input = "") => {
    const [program = "", ...words] = command.split(" ");
    place.enter(() => execFileSync(program, words, { input }));
  };

  before(function () {
    if (process.getuid?.() !== 0) skipBecause(this, "needs root");
    directory = mkdtempSync(join(tmpdir(), "dcos-net-evaluator-"));
    namespaces = new Namespaces(openLinux(), directory);
    kernel = namespaces.open("host").kernel;
    kernel.apply([{ do: "link.set", dev: "lo", set: { up: true } }]);
    client = namespaces.open("client").kernel;
    execute(client, "ip -batch -", CLIENT.replace("HOST", join(directory, "host")));
    execute(kernel, "ip -batch -", ROUTER);
    for (const name of ["ipv4/ip_forward", "ipv6/conf/all/forwarding"]) kernel.setSysctl(`net/${name}`, "1");
  });
  after(() => {
    namespaces?.close();
    if (directory !== undefined) rmSync(directory, { recursive: true });
  });

  const load = (commands: readonly string[]) => kernel.nftables.run(["flush ruleset", ...commands]);
  const evaluate = (flow: Flow) => evaluateRuleset(kernel.enter(readForeignRules), flow);

  function readCounters(): number[] {
    const listing = kernel.enter(() => NftListing.open());
    try {
      return Array.from(listing.text("table inet dcos_test").matchAll(/packets (\d+)/g), ([, count]) => Number(count));
    } finally {
      listing.close();
    }
  }

  /** Sends the flow's packet, and counts it before and after the chains under test. */
  async function isDroppedByKernel({ hook, protocol, from = "", to = "", state }: Flow): Promise<boolean> {
    const isProbe = `meta l4proto ${protocol} th sport ${PROBE_PORTS.source}`;
    const chain = (name: string, hook: string, priority: number, rule: string) => [
      `add chain inet dcos_test ${name} { type filter hook ${hook} priority ${priority} ; }`,
      `add rule inet dcos_test ${name} ${isProbe} ${rule}`,
    ];
    kernel.nftables.run([
      "add table inet dcos_test",
      "delete table inet dcos_test",
      "add table inet dcos_test",
      ...chain("before", hook, -100, "counter"),
      // Without a reply, the connection stays new for every probe.
      ...chain("after", hook, 100, "counter drop"),
      ...chain(
        "track",
        hook === "forward" ? "prerouting" : "output",
        -300,
        state === "untracked" ? "notrack" : "ct state new",
      ),
    ]);
    const ports = { sourcePort: PROBE_PORTS.source, port: PROBE_PORTS.destination };
    const flow = { ...ports, source: parseIp(from), destination: parseIp(to) };
    const sender = (hook === "forward" ? client : kernel).enter(() => ClientSocket.dial(protocol, flow));
    try {
      if (protocol === "udp") sender.send(Buffer.from("probe"));
      await until(() => readCounters()[0] !== 0, "the probe");
      return readCounters()[1] === 0;
    } finally {
      sender.close();
    }
  }

  it("predicts whether a single rule drops a packet", async () => {
    for (const [index, match] of [...DECIDABLE_MATCHES, ...OPAQUE_MATCHES].entries()) {
      const stride = byLevel(7, 1);
      for (const flow of ALL_FLOWS.filter((_, number) => number % stride === index % stride)) {
        const chain = `add chain inet site c { type filter hook ${flow.hook} priority 0 ; }`;
        load([...declareTable("inet site"), chain, `add rule inet site c ${match} drop`]);
        const { dropper, mayDrop } = evaluate(flow);
        const readsUnknownLink = match.startsWith({ input: "oifname", output: "iifname", forward: "none" }[flow.hook]);
        if (mayDrop) expect(readsUnknownLink || OPAQUE_MATCHES.includes(match), match).to.equal(true);
        else expect(dropper !== undefined, `${match}: ${JSON.stringify(flow)}`).to.equal(await isDroppedByKernel(flow));
      }
    }
  });

  it("predicts the verdicts of the iptables extensions that it knows", async () => {
    for (const rule of IPTABLES_RULES) {
      load([]);
      for (const program of ["iptables-nft", "ip6tables-nft"]) execute(kernel, `${program} -A FORWARD ${rule}`);
      for (const flow of ALL_FLOWS.filter(({ hook }) => hook === "forward")) {
        const { dropper, mayDrop } = evaluate(flow);
        const expected = [await isDroppedByKernel(flow), false];
        expect([dropper !== undefined, mayDrop], `${rule}: ${JSON.stringify(flow)}`).to.deep.equal(expected);
      }
    }
  });

  it("predicts the address type of an incoming packet, unless the rule also tests something else", async () => {
    const check = async (match: string, isKnown: boolean) => {
      load([]);
      execute(kernel, `iptables-nft -A INPUT -m addrtype ${match} -j DROP`);
      for (const flow of FLOWS.filter(({ to }) => to === "127.0.0.1")) {
        const { dropper, mayDrop } = evaluate(flow);
        const expected = isKnown ? [await isDroppedByKernel(flow), false] : [false, true];
        expect([dropper !== undefined, mayDrop], `${match}: ${JSON.stringify(flow)}`).to.deep.equal(expected);
      }
    };
    for (const type of ["LOCAL", "BROADCAST", "MULTICAST"]) {
      await check(`--dst-type ${type}`, true);
      await check(`! --dst-type ${type}`, true);
    }
    await check("--src-type LOCAL", false);
    await check("--dst-type BROADCAST,LOCAL", false);
    await check("--dst-type LOCAL --limit-iface-in", false);
    await check("--dst-type LOCAL --src-type BROADCAST", false);
    await check("--dst-type LOCAL -m addrtype --src-type BROADCAST", false);
  });

  it("reports a drop only if the kernel drops, and a pass only if the kernel passes, for random rulesets", async () => {
    const random = seededRandom(SEED);
    const counts = { dropped: 0, passed: 0, undecided: 0 };
    for (let round = 0; round < RULESETS; round++) {
      const flow = ALL_FLOWS[round % ALL_FLOWS.length] as Flow;
      const commands = generateRuleset(random, flow.hook);
      load(commands);
      const { dropper, mayDrop } = evaluate(flow);
      const verdict = dropper !== undefined ? "dropped" : mayDrop ? "undecided" : "passed";
      counts[verdict] += 1;
      if (verdict === "undecided") continue;
      const message = `${JSON.stringify(flow)}\n${commands.join("\n")}\n`;
      expect(verdict, message).to.equal((await isDroppedByKernel(flow)) ? "dropped" : "passed");
    }
    console.log(`      ${JSON.stringify(counts)}`);
    expect(Math.min(counts.dropped, counts.passed), "an evaluator that never decides").to.be.above(RULESETS / 10);
  });

  it("applies the protocol match that a reject statement implies", async () => {
    for (const rule of ["meta nfproto ipv6 reject", "meta nfproto ipv4 reject", "reject with tcp reset"]) {
      load(["add table inet site", `add chain inet site c { ${INPUT} }`, `add rule inet site c ${rule}`]);
      for (const flow of FLOWS)
        expect(evaluate(flow).dropper !== undefined, rule).to.equal(await isDroppedByKernel(flow));
    }
  });

  it("finds the reject rule behind firewalld's rule for translated connections", async () => {
    const rules = ["ct state { established, related } accept", "ct status dnat accept", "reject"];
    load([
      "add table inet site",
      `add chain inet site c { ${INPUT} }`,
      ...rules.map((r) => `add rule inet site c ${r}`),
    ]);
    for (const flow of FLOWS) {
      expect(evaluate(flow).dropper?.text).to.equal("reject");
      expect(await isDroppedByKernel(flow)).to.equal(true);
    }
  });

  it("counts a chain as default-deny only if it drops every packet", async () => {
    for (const [flags, rule, isDenied] of [
      ["", "counter drop", true],
      ["", "limit rate over 1000/second drop", false],
      ["flags dormant ;", "drop", false],
    ] as const) {
      load([...declareTable("inet site", flags), `add chain inet site c { ${INPUT} }`, `add rule inet site c ${rule}`]);
      expect(readDefaultDenyChains((action) => kernel.enter(action)).length > 0, rule).to.equal(isDenied);
      expect(await isDroppedByKernel(FLOWS[0] as Flow), rule).to.equal(isDenied);
    }
  });
});

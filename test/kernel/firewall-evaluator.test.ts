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
import {
  DECIDABLE_MATCHES,
  declareTable,
  generateRuleset,
  OPAQUE_MATCHES,
  PROBE_PORTS,
} from "../support/firewall-generator.ts";
import { byLevel } from "../support/level.ts";
import { Namespaces } from "../support/namespaces.ts";
import { skipBecause } from "../support/needs-root.ts";
import { seededRandom } from "../support/random.ts";
import { SEED } from "../support/seed.ts";
import { TEST_LIMIT_MS, until } from "../support/wait.ts";

const RULESETS = byLevel(150, 3000);
const FLOWS: readonly Flow[] = ["127.0.0.1", "::1"].flatMap((ip) => {
  const { source: sourcePort, destination: port } = PROBE_PORTS;
  const flow = { hook: "input", incoming: "lo", from: ip, to: ip, protocol: "udp", port, sourcePort } as const;
  return [flow, { ...flow, state: "untracked" }];
});
const INPUT = "type filter hook input priority 0 ;";

describe("the firewall evaluator against the kernel", function () {
  this.timeout(TEST_LIMIT_MS);
  let directory: string;
  let namespaces: Namespaces;
  let kernel: Kernel;

  before(function () {
    if (process.getuid?.() !== 0) skipBecause(this, "needs root");
    directory = mkdtempSync(join(tmpdir(), "dcos-net-evaluator-"));
    namespaces = new Namespaces(openLinux(), directory);
    kernel = namespaces.open("host").kernel;
    kernel.apply([{ do: "link.set", dev: "lo", set: { up: true } }]);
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
  async function isDroppedByKernel({ from = "", state }: Flow): Promise<boolean> {
    const isProbe = `udp sport ${PROBE_PORTS.source}`;
    const chain = (name: string, hook: string, priority: number, rule: string) => [
      `add chain inet dcos_test ${name} { type filter hook ${hook} priority ${priority} ; }`,
      `add rule inet dcos_test ${name} ${isProbe} ${rule}`,
    ];
    kernel.nftables.run([
      "add table inet dcos_test",
      "delete table inet dcos_test",
      "add table inet dcos_test",
      ...chain("before", "input", -100, "counter"),
      // Without a reply, the connection stays new for every probe.
      ...chain("after", "input", 100, "counter drop"),
      ...chain("track", "output", -300, state === "untracked" ? "notrack" : "ct state new"),
    ]);
    const sender = await kernel.enter(() =>
      Bun.udpSocket({ hostname: from, port: PROBE_PORTS.source, socket: { error() {} } }),
    );
    try {
      sender.send("probe", PROBE_PORTS.destination, from);
      await until(() => readCounters()[0] === 1, "the probe");
      return readCounters()[1] === 0;
    } finally {
      sender.close();
    }
  }

  it("predicts whether a single rule drops a packet", async () => {
    for (const match of [...DECIDABLE_MATCHES, ...OPAQUE_MATCHES]) {
      load([...declareTable("inet site"), `add chain inet site c { ${INPUT} }`, `add rule inet site c ${match} drop`]);
      for (const flow of FLOWS) {
        const { dropper, suspects } = evaluate(flow);
        if (suspects.length > 0) expect(match).to.be.oneOf(OPAQUE_MATCHES);
        else expect(dropper !== undefined, `${match}: ${JSON.stringify(flow)}`).to.equal(await isDroppedByKernel(flow));
      }
    }
  });

  it("reports a drop only if the kernel drops, and a pass only if the kernel passes, for random rulesets", async () => {
    const random = seededRandom(SEED);
    const counts = { dropped: 0, passed: 0, undecided: 0 };
    for (let round = 0; round < RULESETS; round++) {
      const commands = generateRuleset(random);
      load(commands);
      const flow = FLOWS[round % FLOWS.length] as Flow;
      const { dropper, suspects } = evaluate(flow);
      const verdict = dropper !== undefined ? "dropped" : suspects.length > 0 ? "undecided" : "passed";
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

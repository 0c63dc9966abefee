import { expect } from "chai";
import { buildAddCommands, type FirewallEntry, planRemoval } from "../../firewall/commands.ts";
import { buildDockerPortsEntry, DOCKER_HOLD } from "../../firewall/docker-gateway.ts";
import { buildMacSpoofEntry } from "../../firewall/macspoof.ts";
import { buildMasqueradeEntries } from "../../firewall/masquerade.ts";
import { buildHostPortEntries, HOST_PORTS } from "../../firewall/portmap-rules.ts";
import { MARKS } from "../../kernel/packet-path/identifiers.ts";
import {
  CLIENT,
  CLIENT_PORT,
  INPUT_INDEX,
  MARK,
  OUTPUT_INDEX,
  PORTS,
  SERVER_PORT,
  SOURCE_PORT,
  SOURCE_TYPE,
  TRANSLATED_CLIENT,
} from "../../kernel/packet-path/rules/agent-fields.ts";
import {
  clearMark,
  countInSet,
  hasAnyBit,
  hasDirection,
  hasTcpFlags,
  isBetween,
  isWithinRate,
  notrack,
  reject,
  resetTcp,
  restoreDestination,
  setField,
  startTrace,
  translate,
  updateSet,
} from "../../kernel/packet-path/rules/agent-statements.ts";
import { addChain, addRule, addTable, buildChain, insertRule } from "../../kernel/packet-path/rules/commands.ts";
import {
  DESTINATION,
  DESTINATION_TYPE,
  INPUT_LINK,
  OUTPUT_LINK,
  PROTOCOL,
  rawField,
  SOURCE,
} from "../../kernel/packet-path/rules/fields.ts";
import { ADDRESS_TYPE, addDirectSet, changeElement } from "../../kernel/packet-path/rules/sets.ts";
import {
  accept,
  counter,
  drop,
  hasAddress,
  hasState,
  hasStatus,
  is,
  isNot,
  leaveChain,
  notInSet,
} from "../../kernel/packet-path/rules/statements.ts";
import type { Command, DirectRule } from "../../kernel/packet-path/rules/syntax.ts";
import { type MapSpec, planTableRepair } from "../../l4lb/dataplanes/nftables-table.ts";
import { FAMILIES, parseIp, parsePrefix } from "../../lib/address.ts";
import { needsRoot } from "../support/needs-root.ts";
import { type FirewallNetwork, openFirewallNetwork, ruleset } from "./firewall-network.ts";

const OWNER = { network: "dcos", containerId: "web-1", ifname: "eth0" };
const ADDRESSES = ["10.77.0.5/24", "fd77::5/64"].map(parsePrefix);

/** Covers every form of command that the CNI plugins generate. */
function everyEntry(): FirewallEntry[] {
  const mapping = { hostPort: 8080, containerPort: 80 };
  return [
    ...buildMasqueradeEntries({
      owner: OWNER,
      addresses: ADDRESSES,
      excludes: ["9.0.0.0/8", "172.16.0.0/12", "192.168.128.0/17", "192.0.2.7/32", "fd00::/8", "2001:db8::/33"].map(
        parsePrefix,
      ),
    }),
    ...buildHostPortEntries({
      owner: OWNER,
      addresses: ADDRESSES,
      mappings: [
        { ...mapping, protocol: "tcp" },
        { ...mapping, protocol: "udp", hostIp: parseIp("192.0.2.1") },
        { ...mapping, protocol: "sctp", hostIp: parseIp("2001:db8::1") },
      ],
      snat: true,
      masqAll: false,
      conditions: { 4: undefined, 6: undefined },
      excludeDevices: ["m-dcos", "br0"],
    }),
    buildMacSpoofEntry(OWNER, "veth01234567", "02:00:00:00:00:05"),
  ];
}

function dockerEntries(): FirewallEntry[] {
  const hostPorts = everyEntry().find(({ table }) => table === HOST_PORTS[4]);
  const mappings = [{ protocol: "tcp", hostPort: 8080, containerPort: 80 }] as const;
  const ports = buildDockerPortsEntry(OWNER, "169.254.212.2", "10.77.0.5", mappings, hostPorts);
  return [ports, { ...ports, table: DOCKER_HOLD, elements: [{ set: "bridges", key: ["docker_gwbridge"], data: [] }] }];
}

/** Returns the virtual IP rules that use map lookups, for a table that has grown. */
function vipCommands(): Command[] {
  const growth = ([4, 6] as const).flatMap((family): MapSpec[] => [
    { kind: "random", family, number: 3 },
    { kind: "hash", family, number: 251 },
    // nft 1.0.6 aborts on the rules that record IPv6 client affinity.
    ...(family === 4 ? ([{ kind: "affine", family, number: 300 }] as const) : []),
  ]);
  return planTableRepair(undefined, growth).transactions.flat();
}

const isRule = ({ action }: Command): boolean => action === "add rule";

/** Covers the direct statements and fields that neither the plugins nor the virtual IPs use. */
function listAgentRules(): DirectRule[] {
  return [
    ...FAMILIES.flatMap((family) => [
      restoreDestination(family, "original"),
      restoreDestination(family, "reply"),
      [translate("snat", family, SOURCE)],
      [isBetween(CLIENT[family], { family, value: 5n }, { family, value: 300n }), accept],
      [notInSet([TRANSLATED_CLIENT[family]], `seen${family}`), countInSet([SOURCE[family]], `seen${family}`)],
      [updateSet([DESTINATION[family]], `seen${family}`)],
    ]),
    [hasState("invalid", "untracked"), hasStatus("snat"), hasDirection("reply"), drop],
    [hasTcpFlags(["syn", "ack"], "!=", ["syn"]), hasTcpFlags(["rst"], "==", []), counter, leaveChain],
    [is(PROTOCOL, "tcp"), isBetween(CLIENT_PORT, 80, 90), is(SERVER_PORT, 443), accept],
    [is(PORTS.udp.source, 53), isNot(MARK, MARKS.dnsRelay), setField(PORTS.udp.source, 5353), notrack],
    [is(SOURCE_PORT, 53), is(INPUT_LINK, "m-*"), isNot(OUTPUT_LINK, "lo"), accept],
    [isNot(INPUT_INDEX, 0), is(OUTPUT_INDEX, 1), isNot(SOURCE_TYPE, "local"), is(DESTINATION_TYPE, "multicast"), drop],
    [is(rawField("transport", 12, 3), 1024), isWithinRate(200), startTrace],
    [hasAnyBit(rawField("transport", 30, 1), 6), accept],
    [clearMark(MARKS.anyRequest)],
  ];
}

describe("nft commands encoded directly as netlink", () => {
  let net: FirewallNetwork;

  before(needsRoot);
  beforeEach(() => {
    net = openFirewallNetwork();
  });
  afterEach(() => net.close());

  it("produce the same ruleset as the nft tool", () => {
    const commands = [...everyEntry(), ...dockerEntries()].flatMap((entry) => buildAddCommands(entry, undefined));
    expect(
      commands.filter(({ isDirect }) => !isDirect),
      "none is left to libnftables",
    ).to.deep.equal([]);
    net.host.nftables.run(commands);
    const reported = net.outside.enter(() =>
      Bun.spawnSync(["nft", "-f", "-"], { stdin: new TextEncoder().encode(`${commands.join("\n")}\n`) }),
    );
    expect(reported.stderr.toString()).to.equal("");
    expect(ruleset(net.host)).to.equal(ruleset(net.outside)).and.include("dnat ip to");
  });

  it("produce the same virtual IP rules as the nft tool", () => {
    const commands = vipCommands();
    const sets = commands.filter((command) => !isRule(command));
    const rules = commands.filter((command) => isRule(command));
    const encoded = rules.filter(({ isDirect }) => isDirect);
    expect(encoded.length).to.be.greaterThan(10);
    net.host.nftables.run(sets);
    for (const rule of rules) net.host.nftables.run([rule]);
    const nft = Bun.which("nft") ?? "";
    const text = `${commands.map(String).map(asNftDeclares).join("\n")}\n`;
    const reported = net.outside.enter(() =>
      Bun.spawnSync([nft, "-f", "-"], { stdin: new TextEncoder().encode(text) }),
    );
    expect(reported.stderr.toString()).to.equal("");
    const untyped = (kernel: typeof net.host) => ruleset(kernel).replaceAll(/^\s*type(?:of)? .*\n/gm, "");
    expect(untyped(net.host)).to.equal(untyped(net.outside)).and.include("numgen random mod 3 map @random6_3");
  });

  it("produce the same agent rules as the nft tool", () => {
    const table = { family: "inet", name: "t" } as const;
    const dynamic = { size: 64, timeoutSeconds: 60 };
    const commands = [
      addTable(table),
      ...FAMILIES.map((family) => addDirectSet(table, { name: `seen${family}`, key: [ADDRESS_TYPE[family]], dynamic })),
      addChain(table, "c"),
      ...listAgentRules().map((rule) => addRule(table, "c", rule)),
      insertRule(table, "c", [is(PROTOCOL, "tcp"), resetTcp], "first"),
    ];
    net.host.nftables.transaction(commands.map((command) => command.toRequest()));
    net.outside.nftables.run(commands.map(String));
    expect(ruleset(net.host)).to.equal(ruleset(net.outside)).and.include("reject with tcp reset");
  });

  it("check the network protocol in a bridge table", () => {
    const table = { family: "bridge", name: "t" } as const;
    const rules = ["10.0.0.0/9", "fd00::/9"].map((text) => [hasAddress(SOURCE, parsePrefix(text)), drop]);
    const commands = [addTable(table), ...buildChain(table, "c", rules)];
    net.host.nftables.run(commands);
    net.outside.nftables.run(commands.map(String));
    expect(ruleset(net.host)).to.equal(ruleset(net.outside)).and.include("ip6 saddr fd00::/9 drop");
  });

  it("modify objects created by nft", () => {
    const commands = everyEntry().flatMap((entry) => buildAddCommands(entry, undefined));
    net.host.enter(() =>
      Bun.spawnSync(["nft", "-f", "-"], { stdin: new TextEncoder().encode(`${commands.join("\n")}\n`) }),
    );
    const before = ruleset(net.host);
    const { nftables } = net.host;
    const other = { ...OWNER, containerId: "web-2" };
    const [more] = buildMasqueradeEntries({ owner: other, addresses: [parsePrefix("10.88.0.9/24")], excludes: [] });
    if (more === undefined) throw new Error("there is no entry");
    const { family, name } = more.table;
    nftables.run(buildAddCommands(more, nftables.chains(family, name)));
    expect(ruleset(net.host)).to.include("10.88.0.9");
    const held = (nftables.elements(family, name, "containers") ?? []).map((each) => ({ ...each, set: "containers" }));
    const isGone = ({ comment }: { comment: string | undefined }) => comment === "dcos web-2 eth0";
    nftables.run(planRemoval(more.table, held, nftables.chains(family, name) ?? [], isGone).commands);
    expect(ruleset(net.host)).to.equal(before);
  });

  it("run as one transaction and name the failing command", () => {
    const { nftables } = net.host;
    nftables.run(["add table ip t", "add set ip t s { type ipv4_addr; }"]);
    const before = ruleset(net.host);
    const table = { family: "ip", name: "t" } as const;
    const create = changeElement("create", table, { name: "s", key: ["ipv4_addr"] }, { key: ["10.0.0.1"] });
    const refused = () => nftables.run([addChain(table, "c"), create, create, addChain(table, "d")]);
    expect(refused).to.throw(/create element ip t s \{ 10\.0\.0\.1 \}: EEXIST/);
    expect(ruleset(net.host)).to.equal(before);
  });

  it("fall back to libnftables for the whole transaction if a statement has only text", () => {
    const table = { family: "ip", name: "t" } as const;
    const rejecting = addRule(table, "c", [is(INPUT_LINK, "lo"), reject]);
    // @ts-expect-error Only a direct command has a request.
    expect(() => rejecting.toRequest()).to.throw();
    net.host.nftables.run([addTable(table), addChain(table, "c"), rejecting]);
    expect(ruleset(net.host)).to.include('iifname "lo" reject');
  });

  it("leave none of the library's transaction buffers on the C heap", async () => {
    const module = Bun.resolveSync("../../kernel/nft/libnftables.ts", import.meta.dir);
    // Only a new process has a heap without the effects of the other tests.
    const script = `
      const nftables = require(${JSON.stringify(module)}).openNftables((action) => action());
      for (let count = 0; count < 4; count++) nftables.run(["add table ip t" + count]);
      console.log(require("node:fs").readFileSync("/proc/self/smaps", "utf8"));`;
    const mappings = await Bun.$`unshare --net ${process.execPath} --eval ${script}`.text();
    const heapKb = Number(/\[heap\]\s+Size:\s+(\d+)/.exec(mappings)?.[1]);
    expect(heapKb).to.be.below(1024);
  });
});

/**
 * nft allows a lookup by random number only if the map declares that key type. Versions before 1.0.6 reject the
 * declaration, so dcos-net declares a mark, which has the same size.
 */
function asNftDeclares(command: string): string {
  return command.replace(/type ipv([46])_addr .* \. mark : [^;]*;/, (_, family) => {
    const address = family === "4" ? "ip daddr" : "ip6 daddr";
    return `typeof ${address} . meta l4proto . th dport . numgen random mod 3 : ${address} . th dport ;`;
  });
}

import { expect } from "chai";
import { buildAddCommands, type FirewallEntry, planRemoval } from "../../firewall/commands.ts";
import { buildDockerPortsEntry, DOCKER_HOLD } from "../../firewall/docker-gateway.ts";
import { buildMacSpoofEntry } from "../../firewall/macspoof.ts";
import { buildMasqueradeEntries } from "../../firewall/masquerade.ts";
import { buildHostPortEntries, HOST_PORTS } from "../../firewall/portmap-rules.ts";
import { encodeCommands } from "../../kernel/nft/batch.ts";
import { type MapSpec, planTableRepair } from "../../l4lb/dataplanes/nftables-table.ts";
import { parseIp, parsePrefix } from "../../lib/address.ts";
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
function vipCommands(): string[] {
  const growth = ([4, 6] as const).flatMap((family): MapSpec[] => [
    { kind: "random", family, number: 3 },
    { kind: "hash", family, number: 251 },
    // nft 1.0.6 aborts on the rules that record IPv6 client affinity.
    ...(family === 4 ? ([{ kind: "affine", family, number: 300 }] as const) : []),
  ]);
  return planTableRepair(undefined, growth).transactions.flat();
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
      encodeCommands(commands, () => undefined),
      "none is left to libnftables",
    ).to.have.length(commands.length);
    net.host.nftables.run(commands);
    const reported = net.outside.enter(() =>
      Bun.spawnSync(["nft", "-f", "-"], { stdin: new TextEncoder().encode(`${commands.join("\n")}\n`) }),
    );
    expect(reported.stderr.toString()).to.equal("");
    expect(ruleset(net.host)).to.equal(ruleset(net.outside)).and.include("dnat ip to");
  });

  it("produce the same virtual IP rules as the nft tool", () => {
    const commands = vipCommands();
    const sets = commands.filter((command) => !command.startsWith("add rule"));
    const rules = commands.filter((command) => command.startsWith("add rule"));
    const encoded = rules.filter((rule) => encodeCommands([rule], () => undefined) !== undefined);
    expect(encoded.length).to.be.greaterThan(10);
    net.host.nftables.run(sets);
    for (const rule of rules) net.host.nftables.run([rule]);
    const nft = Bun.which("nft") ?? "";
    const text = `${commands.map(asNftDeclares).join("\n")}\n`;
    const reported = net.outside.enter(() =>
      Bun.spawnSync([nft, "-f", "-"], { stdin: new TextEncoder().encode(text) }),
    );
    expect(reported.stderr.toString()).to.equal("");
    const untyped = (kernel: typeof net.host) => ruleset(kernel).replaceAll(/^\s*type(?:of)? .*\n/gm, "");
    expect(untyped(net.host)).to.equal(untyped(net.outside)).and.include("numgen random mod 3 map @random6_3");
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
    const refused = () =>
      nftables.run([
        "add chain ip t c",
        "create element ip t s { 10.0.0.1 }",
        "create element ip t s { 10.0.0.1 }",
        "add chain ip t d",
      ]);
    expect(refused).to.throw(/create element ip t s \{ 10\.0\.0\.1 \}: EEXIST/);
    expect(ruleset(net.host)).to.equal(before);
  });

  it("fall back to libnftables for the whole transaction if a command is unsupported", () => {
    for (const command of [
      "add rule ip t c tcp dport 80 accept",
      "add rule ip t c ip saddr { 10.0.0.0/8 } drop",
      "add rule inet t c ip saddr 10.0.0.0/8 reject",
      "add set ip t s { type ipv4_addr; flags interval; }",
      "add set ip t s { type mark; }",
      "create element ip t missing { 10.0.0.1 }",
      "create element ip t s { 10.0.0.1, 10.0.0.2 }",
      'create element ip t i { "eth*" }',
      "list ruleset",
      "add  table ip t",
      "add table ip t { chain c { accept } }",
      "delete table ip t t",
      "add chain ip t",
      "flush chain ip t c c",
      "add chain ip t c { type filter hook input priority 0; policy drop; }",
    ]) {
      const types = { key: [], data: undefined };
      const typesOf = (_family: string, _table: string, set: string) => (set === "missing" ? undefined : types);
      expect(encodeCommands(["add table ip t", command], typesOf), command).to.equal(undefined);
    }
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

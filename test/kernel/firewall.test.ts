import { join } from "node:path";
import { expect } from "chai";
import type { FirewallEntry } from "../../firewall/commands.ts";
import { belongsTo } from "../../firewall/commands.ts";
import { addFirewall, checkFirewall, gcFirewall, removeFirewall } from "../../firewall/firewall.ts";
import { flushUdpFlows } from "../../firewall/flows.ts";
import { allowLoopback, openHostPorts } from "../../firewall/host-ports.ts";
import { buildMacSpoofEntry, MAC_SPOOF } from "../../firewall/macspoof.ts";
import { buildMasqueradeEntries, MASQUERADE } from "../../firewall/masquerade.ts";
import type { Owner } from "../../firewall/owner.ts";
import { buildHostPortEntries, HOST_PORTS, type HostPortsRequest } from "../../firewall/portmap-rules.ts";
import { release } from "../../firewall/release.ts";
import type { Flow, FlowSource } from "../../kernel/conntrack/conntrack.ts";
import { parseIp, parsePrefix } from "../../lib/address.ts";
import { NetError } from "../../lib/error.ts";
import { eventuallyEquals } from "../support/lab/lab.ts";
import { itAtFullLevel } from "../support/level.ts";
import { needsRoot } from "../support/needs-root.ts";
import { HANG_MS, PROBE_MS, REPLY_MS, retrySync } from "../support/wait.ts";
import {
  type FirewallNetwork,
  openFirewallNetwork,
  requestTcp,
  requestUdp,
  ruleset,
  serve,
  udpClient,
} from "./firewall-network.ts";
import { listenSctp, sendSctpInit } from "./sctp.ts";

const WEB: Owner = { network: "dcos", containerId: "web-1", ifname: "eth0" };
const JOB: Owner = { network: "dcos", containerId: "job-1", ifname: "eth0" };
const WEB_ADDRESSES = ["10.77.0.5/24", "fd77::5/64"].map(parsePrefix);
const JOB_ADDRESSES = ["10.77.0.6/24", "fd77::6/64"].map(parsePrefix);
const TABLES = [MASQUERADE[4], MASQUERADE[6], HOST_PORTS[4], HOST_PORTS[6], MAC_SPOOF];

type Mapping = HostPortsRequest["mappings"][number];

function mapping(protocol: Mapping["protocol"], hostPort: number, containerPort: number, hostIp?: string): Mapping {
  return { protocol, hostPort, containerPort, ...(hostIp === undefined ? {} : { hostIp: parseIp(hostIp) }) };
}

function ports(owner: Owner, mappings: readonly Mapping[], changes: Partial<HostPortsRequest> = {}): FirewallEntry[] {
  const addresses = owner === WEB ? WEB_ADDRESSES : JOB_ADDRESSES;
  const conditions = { 4: undefined, 6: undefined };
  const entries = buildHostPortEntries({
    owner,
    addresses,
    mappings,
    snat: true,
    masqAll: false,
    conditions,
    excludeDevices: [],
    ...changes,
  });
  if (entries.length === 0) throw new Error("no mapping applies");
  return entries;
}

function elementsOf(entries: readonly FirewallEntry[]) {
  return entries.flatMap(({ elements }) => elements);
}

function caught(action: () => unknown): NetError {
  try {
    action();
  } catch (error) {
    if (error instanceof NetError) return error;
    throw error;
  }
  throw new Error("it was not refused");
}

describe("firewall on the real kernel", () => {
  let net: FirewallNetwork;
  const servers: { close(): void }[] = [];
  const add = (...entries: (FirewallEntry | FirewallEntry[])[]) => addFirewall(net.host, net.files, entries.flat());
  const remove = (owner: Owner) => removeFirewall(net.host, net.files, TABLES, owner);
  const both = async (from: "outside" | "web" | "job" | "host", address: string, port: number, limitMs = REPLY_MS) => [
    await requestTcp(net[from], address, port, limitMs),
    await requestUdp(net[from], address, port, limitMs),
  ];
  const noAnswers = ["no answer", "no answer"];

  before(needsRoot);
  beforeEach(async () => {
    net = openFirewallNetwork();
    servers.push(
      await serve(net.web, "web", 80),
      await serve(net.job, "job", 80),
      await serve(net.outside, "outside", 99),
    );
  });
  afterEach(() => {
    for (const server of servers.splice(0)) server.close();
    net.close();
  });

  it("masquerades outbound traffic, except to the container subnet and excluded networks", async () => {
    expect(await both("web", "192.0.2.2", 99, PROBE_MS), "no way back without").to.deep.equal(noAnswers);
    add(buildMasqueradeEntries({ owner: WEB, addresses: WEB_ADDRESSES, excludes: [parsePrefix("198.51.100.0/24")] }));
    expect(await both("web", "192.0.2.2", 99)).to.deep.equal(["outside sees 192.0.2.1", "outside sees 192.0.2.1"]);
    expect(await both("web", "2001:db8::2", 99)).to.deep.equal([
      "outside sees 2001:db8::1",
      "outside sees 2001:db8::1",
    ]);
    expect(await both("web", "10.77.0.6", 80)).to.deep.equal(["job sees 10.77.0.5", "job sees 10.77.0.5"]);
    net.outside.apply([
      { do: "route.add", route: { dst: parsePrefix("10.77.0.0/24"), gateway: parseIp("192.0.2.1") } },
    ]);
    expect(await both("web", "198.51.100.9", 99)).to.deep.equal(["outside sees 10.77.0.5", "outside sees 10.77.0.5"]);
    expect(await both("job", "192.0.2.2", 99), "job has none").to.deep.equal([
      "outside sees 10.77.0.6",
      "outside sees 10.77.0.6",
    ]);
  });

  it("applies new exclusions to running containers", async () => {
    net.outside.apply([
      { do: "route.add", route: { dst: parsePrefix("10.77.0.0/24"), gateway: parseIp("192.0.2.1") } },
    ]);
    add(buildMasqueradeEntries({ owner: WEB, addresses: WEB_ADDRESSES, excludes: [] }));
    expect(await requestTcp(net.web, "198.51.100.9", 99)).to.equal("outside sees 192.0.2.1");
    add(buildMasqueradeEntries({ owner: JOB, addresses: JOB_ADDRESSES, excludes: [parsePrefix("198.51.100.0/24")] }));
    expect(await requestTcp(net.web, "198.51.100.9", 99)).to.equal("outside sees 10.77.0.5");
    remove(WEB);
    remove(JOB);
    expect(ruleset(net.host)).to.equal("");
  });

  it("serves a host port to external, host, loopback, hairpin and same-bridge clients", async () => {
    openHostPorts(net.host, net.files, ports(WEB, [mapping("tcp", 8080, 80), mapping("udp", 8080, 80)]));
    expect(await both("outside", "192.0.2.1", 8080)).to.deep.equal(["web sees 192.0.2.2", "web sees 192.0.2.2"]);
    expect(await both("outside", "2001:db8::1", 8080)).to.deep.equal(["web sees 2001:db8::2", "web sees 2001:db8::2"]);
    expect(await both("host", "192.0.2.1", 8080)).to.deep.equal(["web sees 192.0.2.1", "web sees 192.0.2.1"]);
    expect(await both("host", "2001:db8::1", 8080)).to.deep.equal(["web sees 2001:db8::1", "web sees 2001:db8::1"]);
    expect(await both("host", "127.0.0.1", 8080)).to.deep.equal(["web sees 10.77.0.1", "web sees 10.77.0.1"]);
    for (const container of ["web", "job"] as const) {
      for (const address of ["192.0.2.1", "10.77.0.1"]) {
        const seen = await both(container, address, 8080);
        expect(seen, `${container} to ${address}`).to.deep.equal(["web sees 10.77.0.1", "web sees 10.77.0.1"]);
      }
      expect(await both(container, "fd77::1", 8080)).to.deep.equal(["web sees fd77::1", "web sees fd77::1"]);
    }
    expect(await both("outside", "192.0.2.1", 8081, PROBE_MS)).to.deep.equal(noAnswers);
    expect(await both("job", "10.77.0.5", 80), "direct").to.deep.equal(["web sees 10.77.0.6", "web sees 10.77.0.6"]);
  });

  it("leaves a host port on ::1 to the host's own listeners", async () => {
    openHostPorts(net.host, net.files, ports(WEB, [mapping("tcp", 8080, 80)]));
    const listener = net.host.enter(() =>
      Bun.listen({ hostname: "::1", port: 8080, socket: { open: (socket) => void socket.end("host"), data() {} } }),
    );
    try {
      expect(await requestTcp(net.host, "::1", 8080)).to.equal("host");
    } finally {
      listener.stop(true);
    }
  });

  it("supports SCTP host ports", () => {
    const server = listenSctp(net.web);
    const gateway = net.host.link("out")?.mac ?? "";
    const send = (from: number) => sendSctpInit(net.outside, gateway, ["192.0.2.2", "192.0.2.1"], [from, 3868]);
    try {
      send(5000);
      expect(server.nextPort()).to.equal(undefined);
      add(ports(WEB, [mapping("sctp", 3868, 38680), mapping("tcp", 3868, 80)]));
      send(5001);
      retrySync(() => expect(server.nextPort()).to.equal(38680));
    } finally {
      server.close();
    }
  });

  it("blocks container access to the host's loopback despite route_localnet", async () => {
    servers.push(await serve(net.host, "host", 7000));
    add(ports(WEB, [mapping("tcp", 8080, 80)]));
    net.job.apply([{ do: "route.add", route: { dst: parsePrefix("127.0.0.2/32"), gateway: parseIp("10.77.0.1") } }]);
    net.job.setSysctl("net/ipv4/conf/eth0/route_localnet", "1");
    net.job.setSysctl("net/ipv4/conf/all/rp_filter", "0");
    net.job.apply([{ do: "address.delete", address: { dev: "lo", address: parsePrefix("127.0.0.1/8") } }]);
    allowLoopback(net.host, "br0");
    expect(await both("job", "127.0.0.2", 7000, PROBE_MS)).to.deep.equal(noAnswers);
    net.host.nftables.run(["flush chain ip dcos_host_ports guard"]);
    expect(await both("job", "127.0.0.2", 7000), "only the guard stood between").to.deep.equal([
      "host sees 10.77.0.6",
      "host sees 10.77.0.6",
    ]);
  });

  it("serves a port bound to one host address only on that address", async () => {
    add(ports(WEB, [mapping("tcp", 8080, 80, "192.0.2.1"), mapping("udp", 8080, 80, "2001:db8::1")]));
    expect(await requestTcp(net.outside, "192.0.2.1", 8080)).to.equal("web sees 192.0.2.2");
    expect(await requestUdp(net.outside, "192.0.2.1", 8080, PROBE_MS)).to.equal("no answer");
    expect(await requestTcp(net.outside, "2001:db8::1", 8080, PROBE_MS)).to.equal("no answer");
    expect(await requestUdp(net.outside, "2001:db8::1", 8080)).to.equal("web sees 2001:db8::2");
    expect(await both("job", "10.77.0.1", 8080, PROBE_MS)).to.deep.equal(noAnswers);
  });

  it("preserves source addresses and disables hairpin without snat; masqAll hides all sources", async () => {
    add(ports(WEB, [mapping("tcp", 8080, 80)], { snat: false }));
    expect(await requestTcp(net.outside, "192.0.2.1", 8080)).to.equal("web sees 192.0.2.2");
    expect(await requestTcp(net.job, "192.0.2.1", 8080, PROBE_MS)).to.equal("no answer");
    add(ports(JOB, [mapping("tcp", 9090, 80)], { masqAll: true }));
    expect(await requestTcp(net.outside, "192.0.2.1", 9090)).to.equal("job sees 10.77.0.1");
  });

  it("conditions limit only their own container's mapping", async () => {
    add(ports(WEB, [mapping("tcp", 8080, 80)], { conditions: { 4: "ip saddr 192.0.2.0/24", 6: "iifname lo" } }));
    add(ports(JOB, [mapping("tcp", 9090, 80)]));
    expect(await requestTcp(net.outside, "192.0.2.1", 8080)).to.equal("web sees 192.0.2.2");
    expect(await requestTcp(net.outside, "2001:db8::1", 8080, PROBE_MS)).to.equal("no answer");
    expect(await requestTcp(net.job, "192.0.2.1", 8080, PROBE_MS)).to.equal("no answer");
    expect(await requestTcp(net.job, "192.0.2.1", 9090)).to.equal("job sees 10.77.0.1");
  });

  it("does not forward from excluded interfaces, except for the container's own traffic", async () => {
    add(ports(WEB, [mapping("tcp", 8080, 80)], { excludeDevices: ["br0", "br1"] }));
    expect(await requestTcp(net.outside, "192.0.2.1", 8080)).to.equal("web sees 192.0.2.2");
    expect(await requestTcp(net.job, "192.0.2.1", 8080, PROBE_MS)).to.equal("no answer");
    expect(await requestTcp(net.web, "192.0.2.1", 8080)).to.equal("web sees 10.77.0.1");
    expect(await requestTcp(net.web, "fd77::1", 8080)).to.equal("web sees fd77::1");
    remove(WEB);
    expect(ruleset(net.host)).to.equal("");
  });

  it("rejects a host port in use, names its owner and changes nothing", async () => {
    add(ports(WEB, [mapping("tcp", 8080, 80)]));
    const before = ruleset(net.host);
    for (const hostIp of [undefined, "192.0.2.1"]) {
      const masquerade = buildMasqueradeEntries({ owner: JOB, addresses: JOB_ADDRESSES, excludes: [] });
      const wanted = ports(JOB, [mapping("udp", 53, 80), mapping("tcp", 8080, 80, hostIp)]);
      const error = caught(() => add(masquerade, wanted));
      expect(error.code).to.equal("conflict");
      expect(error.message).to.include("host port 8080/tcp").and.include("container web-1 (eth0 on network dcos)");
      expect(ruleset(net.host)).to.equal(before);
    }
  });

  it("treats wildcard and specific bindings as conflicting, but allows two specific addresses", () => {
    add(ports(WEB, [mapping("tcp", 8080, 80, "192.0.2.1")]));
    expect(caught(() => add(ports(JOB, [mapping("tcp", 8080, 80)]))).message).to.include("192.0.2.1:8080/tcp");
    add(ports(JOB, [mapping("tcp", 8080, 80, "10.77.0.1")]));
    expect(caught(() => add(ports(JOB, [mapping("tcp", 8080, 80, "192.0.2.1")]))).code).to.equal("conflict");
  });

  it("replaces stale entries on the container's next ADD or when its address is reused", async () => {
    add(ports(WEB, [mapping("tcp", 8080, 80), mapping("tcp", 8081, 80)]));
    add(
      buildMasqueradeEntries({ owner: WEB, addresses: WEB_ADDRESSES, excludes: [] }),
      ports(WEB, [mapping("tcp", 8080, 80)]),
    );
    expect(net.host.nftables.elements("ip", "dcos_host_ports", "ports")).to.have.length(1);
    const successor = { ...WEB, containerId: "web-2" };
    add(
      buildMasqueradeEntries({ owner: successor, addresses: WEB_ADDRESSES, excludes: [] }),
      ports(WEB, [mapping("tcp", 8080, 80)], { owner: successor }),
    );
    expect(await requestTcp(net.outside, "192.0.2.1", 8080)).to.equal("web sees 192.0.2.2");
    expect(remove(WEB), "nothing of the former holder is left").to.deep.equal([]);
    remove(successor);
    expect(ruleset(net.host)).to.equal("");
  });

  it("moves a continuous UDP flow to the next container that uses the port", async () => {
    const client = await udpClient(net.outside, "192.0.2.1", 5353);
    try {
      const first = ports(WEB, [mapping("udp", 5353, 80)]);
      add(first);
      expect(await client.request()).to.equal("web sees 192.0.2.2");
      const removed = remove(WEB);
      const second = ports(JOB, [mapping("udp", 5353, 80)]);
      add(second);
      expect(await client.request(), "the old flow still holds").to.equal("web sees 192.0.2.2");
      flushUdpFlows(net.host, { removed });
      expect(await client.request()).to.equal("job sees 192.0.2.2");
      flushUdpFlows(net.host, { removed: remove(JOB) });
      expect(await client.request(PROBE_MS)).to.equal("no answer");
      add(first);
      flushUdpFlows(net.host, { added: elementsOf(first) });
      expect(await client.request(), "also a flow that began while nobody listened").to.equal("web sees 192.0.2.2");
    } finally {
      client.close();
    }
  });

  it("selects a container's flows by their source, and deletes them with its release", async () => {
    add(ports(WEB, [mapping("udp", 5353, 80)]));
    add(buildMasqueradeEntries({ owner: JOB, addresses: JOB_ADDRESSES, excludes: [] }));
    expect(await requestUdp(net.outside, "192.0.2.1", 5353)).to.equal("web sees 192.0.2.2");
    expect(await requestUdp(net.job, "192.0.2.2", 99)).to.equal("outside sees 192.0.2.1");
    const [inbound, outbound] = net.host.conntrack.list(4).sort((a, b) => b.destinationPort - a.destinationPort);
    if (inbound === undefined || outbound === undefined) throw new Error("expected two flows");
    const select = (only: FlowSource): Flow[] => {
      const seen: Flow[] = [];
      net.host.conntrack.delete(4, (flow) => seen.push(flow) < 0, only);
      return seen;
    };
    expect(select({ direction: "reply", source: inbound.replySource })).to.deep.equal([inbound]);
    expect(select({ direction: "original", source: outbound.source })).to.deep.equal([outbound]);
    release(net.host, net.files, { isOwner: belongsTo(WEB), usesFirewall: true });
    expect(net.host.conntrack.list(4)).to.deep.equal([outbound]);
  });

  it("preserves flows to the same port on other machines", async () => {
    net.outside.apply([
      { do: "route.add", route: { dst: parsePrefix("10.77.0.0/24"), gateway: parseIp("192.0.2.1") } },
    ]);
    add(buildMasqueradeEntries({ owner: JOB, addresses: JOB_ADDRESSES, excludes: [] }));
    expect(await requestUdp(net.job, "192.0.2.2", 99)).to.equal("outside sees 192.0.2.1");
    const flows = () => net.host.conntrack.list(4).filter(({ destinationPort }) => destinationPort === 99).length;
    expect(flows()).to.equal(1);
    flushUdpFlows(net.host, { added: elementsOf(ports(WEB, [mapping("udp", 99, 80)])) });
    expect(flows()).to.equal(1);
  });

  it("blocks MAC spoofing on a protected bridge port", async () => {
    const mac = net.web.link("eth0")?.mac ?? "";
    add(buildMacSpoofEntry(WEB, "vweb", mac));
    expect(await requestTcp(net.web, "10.77.0.6", 80)).to.equal("job sees 10.77.0.5");
    servers.push(await serve(net.host, "host", 7000));
    net.web.apply([{ do: "link.set", dev: "eth0", set: { mac: "02:00:00:00:00:99" } }]);
    expect(await both("web", "10.77.0.1", 7000, PROBE_MS)).to.deep.equal(noAnswers);
    net.job.apply([{ do: "link.set", dev: "eth0", set: { mac: "02:00:00:00:00:98" } }]);
    expect(await requestTcp(net.job, "10.77.0.1", 7000), "others are free").to.equal("host sees 10.77.0.6");
    remove(WEB);
    expect(ruleset(net.host)).to.equal("");
    // After neighbor resolution fails, the kernel rejects connections to that neighbor for a few seconds.
    await eventuallyEquals(HANG_MS, () => requestTcp(net.web, "10.77.0.1", 7000, PROBE_MS), "host sees 10.77.0.5");
  });

  itAtFullLevel("handles concurrent changes from sixteen processes without errors or leaks", async () => {
    const worker = join(import.meta.dirname, "firewall-worker.ts");
    const children = Array.from({ length: 16 }, (_, index) =>
      net.host.enter(() =>
        Bun.spawn([process.execPath, worker, net.directory, String(index + 2), "10"], {
          stderr: "pipe",
          stdout: "ignore",
        }),
      ),
    );
    for (const child of children) {
      expect(await new Response(child.stderr).text()).to.equal("");
      expect(await child.exited).to.equal(0);
    }
    expect(ruleset(net.host)).to.equal("");
  });

  it("CHECK detects missing entries", () => {
    const entries = [
      ...buildMasqueradeEntries({ owner: WEB, addresses: WEB_ADDRESSES, excludes: [] }),
      ...ports(WEB, [mapping("tcp", 8080, 80)]),
      buildMacSpoofEntry(WEB, "vweb", "02:00:00:00:00:05"),
    ];
    expect(caught(() => checkFirewall(net.host, entries)).code).to.equal("not-found");
    add(...entries);
    checkFirewall(net.host, entries);
    net.host.nftables.run(["delete element ip6 dcos_host_ports ports { tcp . 8080 }"]);
    expect(caught(() => checkFirewall(net.host, entries)).message).to.include("host port 8080/tcp");
    add(ports(WEB, [mapping("tcp", 8080, 80)]));
    checkFirewall(net.host, entries);
  });

  it("GC removes only the network's orphaned entries", async () => {
    const other = { ...JOB, network: "dcos-2" };
    add(
      buildMasqueradeEntries({ owner: WEB, addresses: WEB_ADDRESSES, excludes: [] }),
      ports(WEB, [mapping("udp", 8080, 80)]),
    );
    add(buildMasqueradeEntries({ owner: JOB, addresses: JOB_ADDRESSES, excludes: [] }));
    add(ports(JOB, [mapping("tcp", 9090, 80)], { owner: other }));
    expect(gcFirewall(net.host, net.files, TABLES, "dcos", [WEB, JOB])).to.deep.equal([]);
    const removed = gcFirewall(net.host, net.files, TABLES, "dcos", [JOB]);
    expect(new Set(removed.map(({ comment }) => comment))).to.deep.equal(new Set(["dcos web-1 eth0"]));
    expect(await requestTcp(net.outside, "192.0.2.1", 9090)).to.equal("job sees 192.0.2.2");
    expect(await requestTcp(net.job, "192.0.2.2", 99)).to.equal("outside sees 192.0.2.1");
    gcFirewall(net.host, net.files, TABLES, "dcos", []);
    gcFirewall(net.host, net.files, TABLES, "dcos-2", []);
    expect(ruleset(net.host)).to.equal("");
  });

  it("preserves third-party rules", () => {
    net.host.nftables.run(["add table inet other", "add chain inet other c"]);
    add(ports(WEB, [mapping("tcp", 8080, 80)]));
    remove(WEB);
    expect(ruleset(net.host)).to.include("table inet other").and.not.include("dcos");
  });
});

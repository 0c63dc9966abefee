import { expect } from "chai";
import type { Cluster } from "../../cluster/networks/cluster.ts";
import type { OverlayScope } from "../../cluster/networks/scope.ts";
import type { Operation } from "../../kernel/kernel.ts";
import { linuxFiles } from "../../kernel/system/file.ts";
import { formatPrefix, parseIp, parsePrefix } from "../../lib/address.ts";
import { OverlayReconciler, type OverlayReport } from "../../overlay/apply.ts";
import { newOverlayMetrics } from "../../overlay/metric.ts";
import { isEmpty } from "../../overlay/plan.ts";
import { releaseTunnel } from "../../overlay/release.ts";
import { parseDcosNodes } from "../support/cluster/dcos-nodes.ts";
import { needsRoot } from "../support/needs-root.ts";
import { type Fixture, openRealFixture, snapshot } from "./fixture.ts";

const dev = "vtep1024";
const RP_FILTER = `net/ipv4/conf/${dev}/rp_filter`;
const DCOS_MODE: OverlayScope = { isTunnelOnly: true, isShared: true };

/** The second peer has a high number, for which the agent's own routes would have a metric. */
function buildCluster(file: object = {}): Cluster {
  const nodes = [0, 1, 300].map((index, at) => ({ name: `n${at + 1}`, address: `10.0.0.${at + 1}`, index }));
  const overlays = [{ name: "dcos", subnet: "9.0.0.0/8", prefix: 24 }];
  return parseDcosNodes(JSON.stringify({ overlays, nodes, overlay_mtu: 1420, ...file }));
}

/** The entries that the DC/OS daemon writes for a peer. */
function daemonPeer(address: string, endpoint: string, mac: string, subnet: string): Operation[] {
  const via = { gateway: parseIp(endpoint), dev, protocol: 3 };
  return [
    { do: "neighbor.replace", neighbor: { dev, ip: via.gateway, mac, permanent: true } },
    { do: "route.replace", route: { dst: parsePrefix(subnet), ...via } },
    { do: "fdb.replace", entry: { dev, mac, remote: parseIp(address) } },
    { do: "route.replace", route: { dst: parsePrefix(`${address}/32`), ...via, table: 42 } },
  ];
}

const DAEMON_PEERS = [
  ...daemonPeer("10.0.0.2", "44.128.0.2", "70:b3:d5:80:00:02", "9.0.1.0/24"),
  ...daemonPeer("10.0.0.3", "44.128.1.45", "70:b3:d5:80:01:2d", "9.1.44.0/24"),
];
const DEPARTED_PEER = daemonPeer("10.0.0.9", "44.128.0.9", "70:b3:d5:80:00:09", "9.0.8.0/24");
const DAEMON_TUNNEL: readonly Operation[] = [
  {
    do: "link.add",
    link: { kind: "vxlan", name: dev, vni: 1024, port: 64_000, learning: true, mac: "70:b3:d5:80:00:01", up: true },
  },
  { do: "address.add", address: { dev, address: parsePrefix("44.128.0.1/20") } },
  { do: "rule.add", rule: { family: 4, from: parsePrefix("9.0.0.0/8"), table: 42 } },
  ...DAEMON_PEERS,
];

function bridge(name: string, address: string, alias?: string): Operation[] {
  return [
    { do: "link.add", link: { kind: "bridge", name, up: true, ...(alias !== undefined && { alias }) } },
    { do: "address.add", address: { dev: name, address: parsePrefix(address) } },
  ];
}

describe("overlay reconciler on a host migrated from DC/OS", () => {
  let fixture: Fixture;
  before(needsRoot);
  beforeEach(() => {
    fixture = openRealFixture();
    fixture.kernel.apply(bridge("eth0", "10.0.0.1/24"));
  });
  afterEach(() => fixture.close());

  function reconcile(scope: OverlayScope, cluster = buildCluster(), narrow = new Map<string, number>()): OverlayReport {
    const options = { kernel: fixture.kernel, files: linuxFiles, metrics: newOverlayMetrics(), cni: undefined };
    return new OverlayReconciler({ ...options, scope: () => scope, narrow: () => narrow }).reconcile(cluster, "n1");
  }

  const listRoutes = (): string[] => fixture.kernel.routes().map(({ dst }) => formatPrefix(dst));

  it("adopts the daemon's tunnel, leaves all bridges alone, and releases the tunnel as it was", () => {
    const { kernel } = fixture;
    kernel.apply([...DAEMON_TUNNEL, ...bridge("m-dcos", "9.0.0.1/25"), ...bridge("d-dcos", "9.0.0.129/25")]);
    kernel.apply([{ do: "address.add", address: { dev, address: parsePrefix("fd01:a::1/64"), noDad: true } }]);
    const before = [snapshot(kernel), kernel.sysctl(RP_FILTER)];
    const { plan, conflicts, misplacedBridges } = reconcile(DCOS_MODE);
    expect(plan.links).to.deep.equal([{ do: "link.set", dev, set: { alias: "dcos-net overlay tunnel" } }]);
    expect([plan.local, plan.peers, plan.routeConflicts, conflicts, misplacedBridges].flat()).to.deep.equal([]);
    expect(reconcile(DCOS_MODE, buildCluster(), new Map([["n2", 1300]])).plan.peers).to.have.length(2);
    releaseTunnel(kernel);
    releaseTunnel(kernel);
    expect([snapshot(kernel), kernel.sysctl(RP_FILTER)]).to.deep.equal(before);
  });

  it("recreates the daemon's objects after a reboot, and no bridge", () => {
    const { kernel } = fixture;
    reconcile(DCOS_MODE);
    const links = kernel.links().map(({ name, mtu }) => `${name} ${mtu}`);
    expect(links.filter((link) => /^(?:vtep|[md]-)/.test(link))).to.deep.equal(["vtep1024 1500"]);
    const priorities = kernel.rules(4).flatMap(({ table, priority }) => (table === 42 ? priority : []));
    expect(priorities).to.deep.equal([32_765]);
    const before = snapshot(kernel);
    kernel.apply(DAEMON_PEERS);
    expect(snapshot(kernel)).to.deep.equal(before);
    reconcile(DCOS_MODE, buildCluster({ vtep_mtu: 9000 }));
    expect(kernel.link(dev)?.mtu).to.equal(9000);
  });

  for (const isTunnelOnly of [true, false]) {
    it(`keeps the publisher's entries until it stops, in the ${isTunnelOnly ? "DC/OS" : "full"} mode`, () => {
      fixture.kernel.apply(DAEMON_TUNNEL);
      reconcile({ isTunnelOnly, isShared: true });
      fixture.kernel.apply([...DAEMON_PEERS, ...DEPARTED_PEER]);
      expect(isEmpty(reconcile({ isTunnelOnly, isShared: true }).plan)).to.equal(true);
      expect(listRoutes()).to.include("9.0.8.0/24");
      reconcile({ isTunnelOnly, isShared: false });
      expect(listRoutes()).to.include("9.0.1.0/24").and.not.include("9.0.8.0/24");
      expect(fixture.kernel.fdb(dev)).to.have.length(2);
    });
  }

  it("repairs a wrong entry of a known peer while the publisher runs", () => {
    fixture.kernel.apply([
      ...DAEMON_TUNNEL,
      ...daemonPeer("10.0.0.7", "44.128.0.7", "70:b3:d5:80:00:02", "9.0.1.0/24"),
    ]);
    expect(reconcile(DCOS_MODE).plan.peers.map((step) => step.do)).to.deep.equal(["fdb.replace", "route.replace"]);
  });

  it("reports a bridge outside the node's subnet, and removes no bridge", () => {
    fixture.kernel.apply([
      ...bridge("m-dcos", "9.0.5.1/25"),
      ...bridge("m-old", "10.9.0.1/25", "dcos-net overlay old"),
    ]);
    const { misplacedBridges } = reconcile(DCOS_MODE);
    expect(misplacedBridges).to.deep.equal(["m-dcos has 9.0.5.1/25, but this node's subnet is 9.0.0.0/24"]);
    expect(listRoutes()).to.include.members(["9.0.5.0/25", "10.9.0.0/25", "9.0.1.0/24"]);
  });
});

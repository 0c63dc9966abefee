import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import type { Cluster } from "../../../cluster/networks/cluster.ts";
import type { Kernel, Operation } from "../../../kernel/kernel.ts";
import { linuxFiles } from "../../../kernel/system/file.ts";
import { contains, formatPrefix, parseIp, parsePrefix } from "../../../lib/address.ts";
import { runSteps } from "../../../lib/scheduling/steps.ts";
import { OverlayReconciler } from "../../../overlay/apply.ts";
import { newOverlayMetrics, type OverlayMetrics } from "../../../overlay/metric.ts";
import { listUnreachableRoutes } from "../../../overlay/observe.ts";
import { isEmpty } from "../../../overlay/plan.ts";
import type { DesiredState } from "../../../overlay/table.ts";
import { parseDcosNodes } from "../cluster/dcos-nodes.ts";

const ISOLATED = [
  { name: "dcos", subnet: "9.0.0.0/8", prefix: 24 },
  { name: "dcos6", subnet6: "fd01:b::/64", prefix6: 80 },
  { name: "a-very-long-name", subnet: "10.64.0.0/12", prefix: 24, subnet6: "fd01:c::/64", prefix6: 80, isolated: true },
];

/** Returns a cluster of nodes n1 … n<count> with the two DC/OS overlays and an isolated dual-stack overlay. */
export function testCluster(count: number, file: object = {}): Cluster {
  const nodes = Array.from({ length: count }, (_, index) => ({
    name: `n${index + 1}`,
    address: `10.0.0.${index + 1}`,
    address6: `fd00::${index + 1}`,
  }));
  return parseDcosNodes(JSON.stringify({ overlays: ISOLATED, nodes, ...file }));
}

/** One host under test: an empty namespace with an underlay link `eth0`, 10.0.0.1/24 and MTU 1500. */
interface Host {
  readonly kernel: Kernel;
  readonly reconciler: OverlayReconciler;
  readonly metrics: OverlayMetrics;
  readonly cniDir: string;
}

/** Declares the overlay reconciler tests. `open` must return an empty namespace. */
export function overlaySuite(open: () => { readonly kernel: Kernel; close(): void }): void {
  let directory = "";
  let host: Host;
  let close = () => {};

  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), "overlay-"));
    const opened = open();
    close = opened.close;
    prepare(opened.kernel);
    host = { ...newReconciler(opened.kernel, directory), kernel: opened.kernel, cniDir: join(directory, "net.d") };
  });

  afterEach(() => {
    close();
    rmSync(directory, { recursive: true, force: true });
  });

  const reconcile = (cluster: Cluster) => host.reconciler.reconcile(cluster, "n1");

  it("repairs the peers of a synced node after its tunnel was down", () => {
    const cluster = testCluster(3);
    const { desired } = reconcile(cluster);
    for (const _ of [1, 2]) reconcile(cluster);
    host.kernel.apply([false, true].map((up) => ({ do: "link.set", dev: "vtep1024", set: { up } })));
    reconcile(cluster);
    expectInForce(host.kernel, desired);
  });

  it("applies a prepared pass, and repairs a change during the preparation in the next one", () => {
    for (const _ of [1, 2]) reconcile(testCluster(3));
    const cluster = testCluster(4);
    const prepareAndReconcile = (meanwhile = () => {}) => {
      runSteps(host.reconciler.prepare(cluster, "n1"));
      meanwhile();
      return reconcile(cluster);
    };
    const [route] = host.kernel.routes({ table: 42 });
    const { plan } = prepareAndReconcile(() => host.kernel.apply(route ? [{ do: "route.delete", route }] : []));
    expect(plan.peers.filter((step) => step.do === "fdb.replace")).to.have.length(1);
    expect(prepareAndReconcile().plan.peers.map((step) => step.do)).to.deep.equal(["route.add"]);
    const last = prepareAndReconcile();
    expect(last.plan.peers).to.deep.equal([]);
    expectInForce(host.kernel, last.desired);
  });

  it("applies the desired state in one pass and changes nothing in the next", () => {
    const cluster = testCluster(4);
    const { desired, plan, filesWritten } = reconcile(cluster);
    expect(isEmpty(plan)).to.equal(false);
    expectInForce(host.kernel, desired);
    expect(filesWritten).to.have.length(6);
    expect(readdirSync(host.cniDir)).to.include("dcos.conf").and.include("a-very-long-name-net.conflist");
    const again = reconcile(cluster);
    expect(again.plan, "the second plan").to.deep.equal({ ...again.plan, ...NOTHING });
    expect(again.filesWritten).to.deep.equal([]);
    expect(host.metrics).to.include({
      passes: 2,
      quietPasses: 1,
      repairs: 0,
      refusals: 0,
      peers: 3,
      overlays: 3,
      mtu: 1450,
    });
  });

  it("keeps an unreachable route for the allocated subnets while the tunnel is missing, and restores a deleted one", () => {
    const cluster = testCluster(3);
    const ranges = () => listUnreachableRoutes(host.kernel).map(({ dst }) => formatPrefix(dst));
    const all = [
      "9.0.0.0/23",
      "9.0.2.0/24",
      "10.64.0.0/23",
      "10.64.2.0/24",
      "fd01:b::/79",
      "fd01:b:0:0:2::/80",
      "fd01:c::/79",
      "fd01:c:0:0:2::/80",
    ];
    reconcile(cluster);
    host.kernel.apply([{ do: "link.delete", dev: "vtep1024" }]);
    expect(ranges()).to.have.members(all);
    host.kernel.apply(listUnreachableRoutes(host.kernel).map((route) => ({ do: "route.delete", route })));
    expect(ranges()).to.deep.equal([]);
    expect(reconcile(cluster).plan.routeConflicts).to.deep.equal([]);
    expect(ranges()).to.have.members(all);
    reconcile({ ...cluster, overlays: [] });
    expect(ranges()).to.deep.equal([]);
  });

  it("replaces a route that rejects a whole range, and keeps the subnet of a removed node", () => {
    const range = parsePrefix("9.0.0.0/8");
    const route = { dst: range, unreachable: true, priority: 4_000_000_000, protocol: 171 };
    host.kernel.apply([{ do: "route.add", route }]);
    for (const nodes of [4, 2]) {
      reconcile(testCluster(nodes));
      const rejected = listUnreachableRoutes(host.kernel).filter(({ dst }) => contains(range, dst.ip));
      expect(rejected.map(({ dst }) => formatPrefix(dst))).to.deep.equal(["9.0.0.0/22"]);
    }
  });

  it("changes nothing after a restart", () => {
    const cluster = testCluster(3);
    reconcile(cluster);
    const { plan } = newReconciler(host.kernel, directory).reconciler.reconcile(cluster, "n1");
    // A new process has no saved listing of the isolation table, so it replaces the table once, atomically.
    expect({ ...plan, isolation: false }).to.deep.equal({ ...plan, ...NOTHING });
  });

  for (const [what, damage] of DAMAGES) {
    it(`detects and repairs the removal of ${what}`, () => {
      const cluster = testCluster(3);
      const { desired } = reconcile(cluster);
      reconcile(cluster);
      for (let round = 0; round < 3; round++) host.kernel.changed();
      expect(host.reconciler.hasDrift()).to.equal(false);
      const steps = damage(desired);
      for (const step of steps) {
        host.kernel.apply([step]);
        expect(host.kernel.changed(), "a change notice").to.equal(true);
        const { plan } = reconcile(cluster);
        expect(isEmpty(plan)).to.equal(false);
        expectInForce(host.kernel, desired);
        expect(isEmpty(reconcile(cluster).plan)).to.equal(true);
      }
      expect(host.metrics.repairs).to.be.at.least(steps.length);
      expect(host.metrics.refusals).to.equal(0);
    });
  }

  it("lowers the MTU below the IPv6 minimum in one pass", () => {
    reconcile(testCluster(2));
    const { desired } = reconcile(testCluster(2, { overlay_mtu: 1200 }));
    expectInForce(host.kernel, desired);
  });

  it("restores deleted connected routes", () => {
    const cluster = testCluster(2);
    const { desired } = reconcile(cluster);
    const readRoutes = () => host.kernel.routes().filter(({ dst }) => !formatPrefix(dst).startsWith("fe80:"));
    const routes = readRoutes();
    const connected = routes.filter(({ protocol, dev }) => protocol === 2 && dev !== "eth0");
    expect(connected).to.have.length(desired.addresses.size);
    host.kernel.apply(connected.map((route) => ({ do: "route.delete", route })));
    reconcile(cluster);
    expect(readRoutes()).to.have.deep.members(routes);
    expect(isEmpty(reconcile(cluster).plan)).to.equal(true);
  });

  it("removes an isolation table that reappears while no overlay is isolated", () => {
    const { isolation } = reconcile(testCluster(2)).desired;
    const cluster = testCluster(2, { overlays: ISOLATED.slice(0, 1) });
    reconcile(cluster);
    host.kernel.nftables.run(isolation);
    expect(host.reconciler.hasDrift()).to.equal(true);
    reconcile(cluster);
    expect(host.kernel.nftables.table("inet", "dcos_overlay")).to.equal(undefined);
  });

  it("detects and repairs changed kernel settings", () => {
    const cluster = testCluster(2);
    const { desired } = reconcile(cluster);
    for (const { path, value } of desired.sysctls) {
      host.kernel.setSysctl(path, value === "1" ? "0" : "1");
      // Only a full pass reads accept_ra.
      if (!path.endsWith("accept_ra")) expect(host.reconciler.hasDrift(), path).to.equal(true);
      reconcile(cluster);
      expect(host.kernel.sysctl(path)).to.equal(value);
      expect(host.reconciler.hasDrift()).to.equal(false);
    }
    expectInForce(host.kernel, desired);
  });

  it("detects and repairs a changed or missing isolation table", () => {
    const cluster = testCluster(2);
    reconcile(cluster);
    const listing = host.kernel.nftables.table("inet", "dcos_overlay");
    for (const command of ["flush chain inet dcos_overlay from_isolated", "delete table inet dcos_overlay"]) {
      host.kernel.nftables.run([command]);
      expect(host.reconciler.hasDrift()).to.equal(true);
      reconcile(cluster);
      expect(host.kernel.nftables.table("inet", "dcos_overlay")).to.equal(listing);
      expect(host.reconciler.hasDrift()).to.equal(false);
    }
  });

  it("detects and repairs a missing CNI file", () => {
    const cluster = testCluster(2);
    reconcile(cluster);
    rmSync(join(host.cniDir, "dcos.conf"));
    expect(host.reconciler.hasDrift()).to.equal(true);
    reconcile(cluster);
    expect(readdirSync(host.cniDir)).to.include("dcos.conf");
  });

  it("removes only the entries of a node that has left", () => {
    reconcile(testCluster(4));
    const smaller = testCluster(3);
    const { desired, plan } = reconcile(smaller);
    expectInForce(host.kernel, desired);
    const kinds = new Set(plan.peers.map((operation) => operation.do));
    expect([...kinds].sort()).to.deep.equal(["fdb.delete", "neighbor.delete", "route.delete"]);
    expect(plan.peers).to.have.length(1 + 2 + 6);
    expect(isEmpty(reconcile(smaller).plan)).to.equal(true);
  });

  it("updates a node's underlay address without interruption", () => {
    reconcile(testCluster(3));
    const nodes = ["10.0.0.1", "10.0.0.77", "10.0.0.3"].map((address, index) => ({ name: `n${index + 1}`, address }));
    const { desired, plan } = reconcile(testCluster(3, { nodes }));
    expectInForce(host.kernel, desired);
    expect(plan.peers.filter(({ do: kind }) => kind.startsWith("fdb"))).to.deep.equal([
      { do: "fdb.replace", entry: { dev: "vtep1024", mac: "70:b3:d5:80:00:02", remote: parseIp("10.0.0.77") } },
    ]);
  });

  it("leaves foreign links, addresses, routes and rules unchanged", () => {
    host.kernel.apply(FOREIGN);
    const before = foreignState(host.kernel);
    expect(before).to.have.length(FOREIGN.length - 1);
    const cluster = testCluster(3);
    reconcile(cluster);
    reconcile(testCluster(2));
    reconcile(testCluster(2, { overlays: [] }));
    expect(foreignState(host.kernel)).to.deep.equal(before);
  });

  it("reuses a compatible tunnel device regardless of its MTU, state or creator", () => {
    const reference: Operation[] = [
      {
        do: "link.add",
        link: {
          kind: "vxlan",
          name: "vtep1024",
          vni: 1024,
          port: 64_000,
          learning: true,
          mac: "70:b3:d5:80:00:01",
          mtu: 1500,
        },
      },
    ];
    host.kernel.apply(reference);
    const index = host.kernel.link("vtep1024")?.index;
    const { desired } = reconcile(testCluster(3));
    expectInForce(host.kernel, desired);
    expect(host.kernel.link("vtep1024")).to.include({ index, mtu: 1450, up: true });
    reconcile(testCluster(3, { vtep_mtu: 1400 }));
    expect(host.kernel.link("vtep1024")).to.include({ index, mtu: 1400 });
  });

  it("recreates a tunnel device that has the wrong VNI", () => {
    const invalid = { kind: "vxlan", name: "vtep1024", vni: 99, port: 64_000, learning: false, up: true } as const;
    host.kernel.apply([{ do: "link.add", link: { ...invalid, mac: "70:b3:d5:80:00:01" } }]);
    const { desired } = reconcile(testCluster(3));
    expectInForce(host.kernel, desired);
    expect(host.kernel.link("vtep1024")?.vxlan?.vni).to.equal(1024);
  });

  it("applies a change of the cluster's VNI", () => {
    reconcile(testCluster(3));
    const { desired } = reconcile(testCluster(3, { vni: 2000 }));
    expectInForce(host.kernel, desired);
    expect(host.kernel.link("vtep1024")).to.equal(undefined);
  });

  it("adopts routes and neighbor entries left by DC/OS", () => {
    const cluster = testCluster(2);
    const { desired } = reconcile(cluster);
    const peerRoutes = [...desired.routes.values()].filter(({ unreachable }) => !unreachable);
    for (const route of peerRoutes) {
      host.kernel.apply([
        { do: "route.delete", route },
        { do: "route.add", route: { ...route, protocol: 3 } },
      ]);
    }
    expect(reconcile(cluster).plan.peers).to.have.length(peerRoutes.length);
    expectInForce(host.kernel, desired);
    expect(isEmpty(reconcile(cluster).plan)).to.equal(true);
  });

  it("adopts a bridge created by the CNI plugin", () => {
    host.kernel.apply([
      { do: "link.add", link: { kind: "bridge", name: "m-dcos", mac: "0a:58:00:00:00:99", up: true } },
      { do: "address.add", address: { dev: "m-dcos", address: parsePrefix("9.0.0.1/25") } },
    ]);
    const index = host.kernel.link("m-dcos")?.index;
    const { desired } = reconcile(testCluster(2));
    expectInForce(host.kernel, desired);
    const bridge = host.kernel.link("m-dcos");
    expect(bridge).to.include({ index, mac: "0a:58:00:00:00:99", mtu: 1450, alias: "dcos-net overlay dcos" });
  });

  it("reattaches containers if they are detached or their bridge is deleted", () => {
    const cluster = testCluster(2);
    const { desired } = reconcile(cluster);
    for (const [dev, network, bridge] of CONTAINERS) {
      const peer = { name: `${dev}p` };
      const set = { alias: `dcos-net ${network} id eth0`, up: true, ...(bridge === null ? {} : { master: bridge }) };
      host.kernel.apply([
        { do: "link.add", link: { kind: "veth", name: dev, peer } },
        { do: "link.set", dev, set },
        ...(bridge === null ? [] : [{ do: "port.set", dev, set: { hairpin: true } } as const]),
      ]);
    }
    expect(isEmpty(reconcile(cluster).plan), "with everything in place").to.equal(true);
    const damages: Operation[] = [
      { do: "link.delete", dev: "m-dcos" },
      { do: "link.set", dev: "c0", set: { master: null } },
      { do: "port.set", dev: "c0", set: { hairpin: false } },
    ];
    for (const damage of damages) {
      host.kernel.apply([damage]);
      reconcile(cluster);
      expectInForce(host.kernel, desired);
      expect(CONTAINERS.map(([dev]) => masterOf(host.kernel, dev))).to.deep.equal(
        CONTAINERS.map(([, , bridge]) => bridge ?? undefined),
      );
      expect(host.kernel.link("c0")?.bridgePort?.hairpin).to.equal(true);
      expect(isEmpty(reconcile(cluster).plan)).to.equal(true);
    }
  });

  it("ignores a container link whose network is named overlay", () => {
    host.kernel.apply([
      { do: "link.add", link: { kind: "veth", name: "c0", peer: { name: "c1" } } },
      { do: "link.set", dev: "c0", set: { alias: "dcos-net overlay id eth0" } },
    ]);
    reconcile(testCluster(2));
    reconcile(testCluster(2, { overlays: [] }));
    expect(host.kernel.link("c0")).not.to.equal(undefined);
  });

  it("keeps the bridge MTU when containers with other MTUs attach", () => {
    const cluster = testCluster(2);
    const { desired } = reconcile(cluster);
    host.kernel.apply([
      { do: "link.add", link: { kind: "veth", name: "c0", mtu: 1500, peer: { name: "c1" } } },
      { do: "link.set", dev: "c0", set: { master: "m-dcos", up: true } },
    ]);
    expectInForce(host.kernel, desired);
    expect(isEmpty(reconcile(cluster).plan)).to.equal(true);
  });

  it("removes a deleted overlay's files, rules and routes, then its bridge once empty", () => {
    reconcile(testCluster(2));
    host.kernel.apply([
      { do: "link.add", link: { kind: "veth", name: "c0", peer: { name: "c1" } } },
      { do: "link.set", dev: "c0", set: { master: "m-dcos" } },
    ]);
    const without = testCluster(2, { overlays: ISOLATED.slice(1) });
    const report = reconcile(without);
    expect(report.conflicts.join()).to.include("m-dcos was not removed");
    expect(report.filesRemoved.map((path) => path.split("/").at(-1)).sort()).to.deep.equal([
      "dcos-net.conflist",
      "dcos.conf",
    ]);
    expect(host.kernel.link("m-dcos")).not.to.equal(undefined);
    host.kernel.apply([{ do: "link.delete", dev: "c0" }]);
    expect(reconcile(without).conflicts).to.deep.equal([]);
    expect(host.kernel.link("m-dcos")).to.equal(undefined);
    expectInForce(host.kernel, report.desired);
  });

  it("leaves nothing behind when no overlay is left", () => {
    reconcile(testCluster(3));
    const none = testCluster(3, { overlays: [] });
    reconcile(none);
    expect(isEmpty(reconcile(none).plan)).to.equal(true);
    expect(
      host.kernel
        .links()
        .map(({ name }) => name)
        .sort(),
    ).to.deep.equal(["eth0", "eth1", "lo"]);
    expect(host.kernel.rules(4).filter(({ table }) => table === 42)).to.deep.equal([]);
    expect(host.kernel.routes({ table: 42 })).to.deep.equal([]);
    expect(host.kernel.routes().filter(({ protocol }) => protocol === 171)).to.deep.equal([]);
    expect(host.kernel.nftables.table("inet", "dcos_overlay")).to.equal(undefined);
    expect(readdirSync(host.cniDir)).to.deep.equal([]);
  });

  it("follows the MTU of the underlay link", () => {
    const cluster = testCluster(2);
    reconcile(cluster);
    host.kernel.apply([{ do: "link.set", dev: "eth0", set: { mtu: 1400 } }]);
    const { desired } = reconcile(cluster);
    expect(desired.mtu.reason).to.include("link MTU 1400");
    expect(host.kernel.link("vtep1024")?.mtu).to.equal(1350);
    expect(host.kernel.link("m-dcos")?.mtu).to.equal(1350);
  });

  it("rejects a node name that is not in the cluster and changes nothing", () => {
    expect(() => host.reconciler.reconcile(testCluster(2), "stranger")).to.throw('find node "stranger"');
    expect(host.kernel.link("vtep1024")).to.equal(undefined);
    expect(host.metrics).to.include({ passes: 1, failedPasses: 1, changes: 0 });
  });
}

/** Host-side container links with their network and bridge. The last has no bridge and must stay detached. */
const CONTAINERS = [
  ["c0", "dcos", "m-dcos"],
  ["c1", "dcos", "m-dcos"],
  ["c2", "dcos6", "m-dcos6"],
  ["c3", "mine", null],
] as const;

function masterOf(kernel: Kernel, dev: string): string | undefined {
  const index = kernel.link(dev)?.master;
  return kernel.links().find((link) => link.index === index)?.name;
}

const NOTHING = { isolation: false, links: [], sysctls: [], local: [], peers: [] };

function prepare(kernel: Kernel): void {
  kernel.apply([
    { do: "link.set", dev: "lo", set: { up: true } },
    { do: "link.add", link: { kind: "veth", name: "eth0", up: true, peer: { name: "eth1" } } },
    { do: "link.set", dev: "eth1", set: { up: true } },
    { do: "address.add", address: { dev: "eth0", address: parsePrefix("10.0.0.1/24") } },
  ]);
}

function newReconciler(kernel: Kernel, directory: string) {
  const metrics = newOverlayMetrics();
  const cni = { dir: join(directory, "net.d"), dataDir: undefined };
  return {
    metrics,
    reconciler: new OverlayReconciler({ kernel, files: linuxFiles, metrics, cni }),
  };
}

/** For each kind of object, one destructive operation per object in the desired state. */
const DAMAGES: readonly (readonly [string, (desired: DesiredState) => Operation[]])[] = [
  ["the tunnel device", ({ vtep }) => (vtep === undefined ? [] : [{ do: "link.delete", dev: vtep.name }])],
  ["a bridge", ({ bridges }) => bridges.map(({ name }) => ({ do: "link.delete", dev: name }))],
  [
    "the up state of a link",
    ({ vtep, bridges }) =>
      [...bridges, ...(vtep === undefined ? [] : [vtep])].map(({ name }) => ({
        do: "link.set",
        dev: name,
        set: { up: false },
      })),
  ],
  ["an address", ({ addresses }) => [...addresses.values()].map((address) => ({ do: "address.delete", address }))],
  ["a rule", ({ rules }) => [...rules.values()].map((rule) => ({ do: "rule.delete", rule }))],
  ["a route", ({ routes }) => [...routes.values()].map((route) => ({ do: "route.delete", route }))],
  ["a neighbour", ({ neighbors }) => [...neighbors.values()].map((neighbor) => ({ do: "neighbor.delete", neighbor }))],
  ["a forwarding entry", ({ fdb }) => [...fdb.values()].map((entry) => ({ do: "fdb.delete", entry }))],
];

/** Asserts that the kernel contains the entire desired state, and nothing else on the managed links. */
function expectInForce(kernel: Kernel, desired: DesiredState): void {
  const { vtep } = desired;
  const links = kernel.links();
  for (const spec of [...desired.bridges, ...(vtep === undefined ? [] : [vtep])]) {
    const link = links.find(({ name }) => name === spec.name);
    expect(link, spec.name).to.include({ kind: spec.kind, mtu: spec.mtu, up: true, alias: spec.alias });
  }
  const text = (list: Iterable<unknown>) => [...list].map((each) => show(each)).sort();
  const devices = new Set([vtep?.name, ...desired.bridges.map(({ name }) => name)]);
  const addresses = kernel.addresses().filter(({ dev, scope }) => devices.has(dev) && scope === "global");
  expect(text(addresses.map(({ dev, address }) => ({ dev, address })))).to.deep.equal(
    text([...desired.addresses.values()].map(({ dev, address }) => ({ dev, address }))),
  );
  const routes = [...kernel.routes(), ...kernel.routes({ table: 42 })].filter(({ protocol }) => protocol === 171);
  const way = ({ dst, gateway, dev, table = 254 }: (typeof routes)[number]) => ({ dst, gateway, dev, table });
  expect(text([...routes, ...listUnreachableRoutes(kernel)].map(way))).to.deep.equal(
    text([...desired.routes.values()].map(way)),
  );
  const rules = [...kernel.rules(4), ...kernel.rules(6)].filter(({ table }) => table === 42);
  const meaning = ({ family, from, table }: (typeof rules)[number]) => ({ family, from, table });
  expect(text(rules.map(meaning))).to.deep.equal(text([...desired.rules.values()].map(meaning)));
  if (vtep === undefined) return;
  const neighbors = kernel.neighbors(vtep.name).filter(({ permanent }) => permanent);
  expect(text(neighbors)).to.deep.equal(text(desired.neighbors.values()));
  expect(text(kernel.fdb(vtep.name))).to.deep.equal(text(desired.fdb.values()));
}

/** Serializes a value with sorted keys. BigInts become strings. */
function show(value: unknown): string {
  return JSON.stringify(value, (_, each: unknown) => {
    if (typeof each === "bigint") return each.toString(16);
    if (typeof each !== "object" || each === null || Array.isArray(each)) return each;
    return Object.fromEntries(Object.entries(each).sort(([a], [b]) => (a < b ? -1 : 1)));
  });
}

/**
 * Foreign objects from an operator, a VPN or another network. The first operation creates the link that the rest use.
 */
const FOREIGN: readonly Operation[] = [
  { do: "link.add", link: { kind: "bridge", name: "m-foreign", up: true } },
  { do: "address.add", address: { dev: "m-foreign", address: parsePrefix("9.250.0.1/24") } },
  { do: "address.add", address: { dev: "eth0", address: parsePrefix("10.0.0.200/24") } },
  { do: "route.add", route: { dst: parsePrefix("0.0.0.0/0"), gateway: parseIp("10.0.0.254"), dev: "eth0" } },
  { do: "route.add", route: { dst: parsePrefix("9.0.200.0/24"), gateway: parseIp("10.0.0.9"), dev: "eth0" } },
  { do: "route.add", route: { dst: parsePrefix("10.7.0.0/16"), gateway: parseIp("10.0.0.9"), dev: "eth0", table: 42 } },
  { do: "rule.add", rule: { family: 4, from: parsePrefix("9.0.0.0/8"), table: 99, priority: 77 } },
  { do: "rule.add", rule: { family: 4, from: parsePrefix("172.16.0.0/12"), table: 42, priority: 78 } },
];

function foreignState(kernel: Kernel): string[] {
  const gateways = new Set(["10.0.0.254", "10.0.0.9"].map((text) => parseIp(text).value));
  return [
    ...kernel.addresses("m-foreign").filter(({ scope }) => scope === "global"),
    ...kernel.addresses("eth0").filter(({ address }) => address.ip.value === parseIp("10.0.0.200").value),
    ...[...kernel.routes(), ...kernel.routes({ table: 42 })].filter(
      ({ gateway }) => gateway && gateways.has(gateway.value),
    ),
    ...kernel.rules(4).filter(({ priority }) => priority === 77 || priority === 78),
  ].map(show);
}

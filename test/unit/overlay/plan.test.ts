import { expect } from "chai";
import type { Link, Operation } from "../../../kernel/kernel.ts";
import { describeOperation } from "../../../kernel/netlink/encode.ts";
import { parseIp, parsePrefix } from "../../../lib/address.ts";
import { isEmpty, type KernelState, planOverlay } from "../../../overlay/plan.ts";
import { computeDesiredState, type DesiredState } from "../../../overlay/table.ts";
import { settled } from "../../bench/overlay.ts";
import { parseDcosNodes } from "../../support/cluster/dcos-nodes.ts";

function tableFor(nodes: number, file: object = {}): DesiredState {
  const list = Array.from({ length: nodes }, (_, index) => ({ name: `n${index}`, address: `10.0.0.${index + 1}` }));
  const cluster = parseDcosNodes(JSON.stringify({ nodes: list, ...file }));
  const self = cluster.nodes[0];
  if (self === undefined) throw new Error("the file has nodes");
  return computeDesiredState({
    cluster,
    self,
    underlay: { dev: "eth0", linkMtu: 1500, pathMtu: undefined },
    ipv6: true,
  });
}

const DESIRED = tableFor(3);

function planFor(changes: Partial<KernelState>, desired = DESIRED) {
  return planOverlay(desired, { ...settled(DESIRED), ...changes });
}

function withLink(name: string, changes: Partial<Link>): Partial<KernelState> {
  return { links: settled(DESIRED).links.map((link) => (link.name === name ? { ...link, ...changes } : link)) };
}

/** A link of the host itself. */
const ETH0: Link = {
  index: 50,
  name: "eth0",
  kind: undefined,
  mac: "52:54:00:00:00:01",
  mtu: 1500,
  up: true,
  loopback: false,
  running: true,
  promiscuous: false,
  alias: undefined,
  master: undefined,
  peer: undefined,
  vxlan: undefined,
  bridge: undefined,
  bridgePort: undefined,
};

const names = (operations: readonly Operation[]) => operations.map((operation) => operation.do);

const peerRoutes = () => [...DESIRED.routes.values()].filter(({ unreachable }) => !unreachable);

describe("the overlay plan", () => {
  it("is empty when the kernel is in sync", () => {
    const plan = planFor({});
    expect(isEmpty(plan)).to.equal(true);
    expect(plan.conflicts).to.deep.equal([]);
  });

  it("adds a peer's next hop before its routes", () => {
    const kinds = names(planFor({ neighbors: [], fdb: [], routes: [] }).peers);
    expect(kinds.lastIndexOf("neighbor.replace")).to.be.below(kinds.indexOf("route.add"));
    expect(kinds.lastIndexOf("fdb.replace")).to.be.below(kinds.indexOf("route.add"));
  });

  it("adjusts MTU, state and alias of the tunnel device in place", () => {
    const plan = planFor(withLink("vtep1024", { mtu: 1500, up: false, alias: undefined }));
    expect(plan.links).to.deep.equal([
      { do: "link.set", dev: "vtep1024", set: { alias: "dcos-net overlay tunnel", mtu: 1450, up: true } },
    ]);
    expect(plan.peers).to.deep.equal([]);
  });

  const vxlan = { vni: 1024, port: 64_000, learning: true, local: undefined };

  it("adopts a DC/OS tunnel device with learning enabled", () => {
    expect(isEmpty(planFor(withLink("vtep1024", { vxlan })))).to.equal(true);
  });

  const mismatches: readonly (readonly [string, Partial<Link>])[] = [
    ["VNI", { vxlan: { ...vxlan, vni: 7 } }],
    ["port", { vxlan: { ...vxlan, port: 4789 } }],
    ["MAC address", { mac: "70:b3:d5:80:00:63" }],
  ];
  for (const [what, mismatch] of mismatches) {
    it(`recreates the tunnel device and its entries if its ${what} differs`, () => {
      const plan = planFor(withLink("vtep1024", mismatch));
      expect(names(plan.links)).to.deep.equal(["link.delete", "link.add"]);
      expect(names(plan.local)).to.deep.equal(["address.add", "address.add"]);
      const all = DESIRED.neighbors.size + DESIRED.fdb.size + peerRoutes().length;
      expect(plan.peers).to.have.length(all);
      expect(plan.sysctls.map(({ path }) => path)).to.deep.equal([
        "net/ipv4/conf/vtep1024/rp_filter",
        "net/ipv6/conf/vtep1024/disable_ipv6",
      ]);
    });
  }

  it("preserves and reports a conflicting link of another kind", () => {
    const plan = planFor(withLink("m-dcos", { kind: "veth" }));
    expect(plan.links).to.deep.equal([]);
    expect(plan.conflicts.join()).to.include("m-dcos is a veth link");
  });

  it("keeps a bridge's MAC address", () => {
    expect(isEmpty(planFor(withLink("m-dcos", { mac: "02:00:00:00:00:01" })))).to.equal(true);
  });

  it("removes an obsolete managed bridge once it is empty", () => {
    const [vtep, ...bridges] = settled(DESIRED).links;
    if (vtep === undefined || bridges[0] === undefined) throw new Error("the table has links");
    const old = { ...bridges[0], index: 90, name: "m-old", alias: "dcos-net overlay old" };
    const foreign = { ...old, index: 91, name: "m-other", alias: undefined };
    const port = { ...foreign, index: 92, name: "veth1", kind: "veth", master: 90 };
    expect(planFor({ links: [vtep, ...bridges, old, foreign] }).links).to.deep.equal([
      { do: "link.delete", dev: "m-old" },
    ]);
    const busy = planFor({ links: [vtep, ...bridges, old, foreign, port] });
    expect(busy.links).to.deep.equal([]);
    expect(busy.conflicts.join()).to.include("m-old was not removed");
  });

  it("replaces an incorrect route atomically", () => {
    const routes = [...DESIRED.routes.values()];
    const [first, ...others] = routes;
    if (first === undefined) throw new Error("the table has routes");
    const moved = { ...first, gateway: parseIp("44.128.0.77") };
    expect(planFor({ routes: [moved, ...others] }).peers).to.deep.equal([{ do: "route.replace", route: first }]);
  });

  it("adopts DC/OS routes with protocol boot", () => {
    const routes = [...DESIRED.routes.values()].map((route) => (route.unreachable ? route : { ...route, protocol: 3 }));
    expect(names(planFor({ routes }).peers)).to.deep.equal(peerRoutes().map(() => "route.replace"));
  });

  it("removes extra equal-cost paths", () => {
    const routes = [...DESIRED.routes.values()];
    const first = routes.find(({ dst }) => dst.ip.family === 6);
    if (first === undefined) throw new Error("the table has IPv6 routes");
    const extra = { ...first, gateway: parseIp("fd01:a::77") };
    expect(planFor({ routes: [...routes, extra] }).peers).to.deep.equal([{ do: "route.delete", route: extra }]);
  });

  it("preserves unmanaged routes and the tunnel's kernel routes", () => {
    const foreign = [
      { dst: parsePrefix("0.0.0.0/0"), gateway: parseIp("10.0.0.254"), dev: "eth0", protocol: 3 },
      { dst: parsePrefix("9.77.0.0/16"), dev: "eth0", protocol: 4 },
      { dst: parsePrefix("9.0.1.0/24"), dev: "eth0", priority: 500, protocol: 4 },
      { dst: parsePrefix("10.9.9.9/32"), dev: "eth0", table: 42, protocol: 4 },
      { dst: parsePrefix("44.128.0.0/20"), dev: "vtep1024", protocol: 2 },
    ];
    expect(isEmpty(planFor({ routes: [...settled(DESIRED).routes, ...foreign] }))).to.equal(true);
  });

  it("removes all other routes through the tunnel device", () => {
    const stray = { dst: parsePrefix("9.0.77.0/24"), gateway: parseIp("44.128.0.77"), dev: "vtep1024", protocol: 3 };
    const own = { dst: parsePrefix("10.0.0.77/32"), dev: "eth0", table: 42, protocol: 171 };
    const plan = planFor({ routes: [...DESIRED.routes.values(), stray, own] });
    expect(plan.peers).to.deep.equal([
      { do: "route.delete", route: stray },
      { do: "route.delete", route: own },
    ]);
  });

  it("replaces one stale remote atomically, but deletes multiple remotes before adding", () => {
    const fdb = [...DESIRED.fdb.values()];
    const [first, ...others] = fdb;
    if (first === undefined) throw new Error("the table has forwarding entries");
    const invalid = { ...first, remote: parseIp("10.0.0.77") };
    const worse = { ...first, remote: parseIp("10.0.0.78") };
    expect(planFor({ fdb: [invalid, ...others] }).peers).to.deep.equal([{ do: "fdb.replace", entry: first }]);
    expect(planFor({ fdb: [invalid, ...fdb] }).peers).to.deep.equal([{ do: "fdb.delete", entry: invalid }]);
    expect(planFor({ fdb: [invalid, worse, ...others] }).peers).to.deep.equal([
      { do: "fdb.delete", entry: invalid },
      { do: "fdb.delete", entry: worse },
      { do: "fdb.add", entry: first },
    ]);
  });

  it("preserves dynamic neighbors unless they conflict with managed ones", () => {
    const neighbors = [...DESIRED.neighbors.values()];
    const [first, ...others] = neighbors;
    if (first === undefined) throw new Error("the table has neighbours");
    const multicast = { dev: "vtep1024", ip: parseIp("ff02::16"), mac: "33:33:00:00:00:16", permanent: false };
    expect(isEmpty(planFor({ neighbors: [...neighbors, multicast] }))).to.equal(true);
    const dynamic = planFor({ neighbors: [{ ...first, permanent: false }, ...others] });
    expect(dynamic.peers).to.deep.equal([{ do: "neighbor.replace", neighbor: first }]);
  });

  it("adopts a DC/OS rule at its existing priority", () => {
    const rules = [...DESIRED.rules.values()].map((rule) => ({ ...rule, priority: 32_765 }));
    expect(isEmpty(planFor({ rules }))).to.equal(true);
  });

  it("removes only obsolete and duplicate managed rules", () => {
    const rules = [...DESIRED.rules.values()];
    const [first] = rules;
    if (first === undefined) throw new Error("the table has rules");
    const old = { family: 4, from: parsePrefix("11.0.0.0/8"), table: 42, priority: 32_042 } as const;
    const foreign = [
      { ...old, priority: 100 },
      { ...old, table: 99 },
    ];
    const plan = planFor({ rules: [...rules, first, old, ...foreign] });
    expect(plan.local).to.deep.equal([
      { do: "rule.delete", rule: first },
      { do: "rule.delete", rule: old },
    ]);
  });

  it("removes stale addresses, except link-local ones and those on unadopted bridges", () => {
    const { addresses } = settled(DESIRED);
    const entry = { scope: "global", broadcast: undefined, tentative: false, dadFailed: false } as const;
    const stale = { ...entry, dev: "m-dcos", address: parsePrefix("9.0.9.1/25") };
    const links = [...settled(DESIRED).links, ETH0];
    const others = [
      { ...entry, dev: "vtep1024", address: parsePrefix("fe80::1/64"), scope: "link" as const },
      { ...entry, dev: "eth0", address: parsePrefix("9.0.9.1/25") },
    ];
    expect(planFor({ links, addresses: [...addresses, stale, ...others] }).local).to.deep.equal([
      { do: "address.delete", address: { dev: "m-dcos", address: stale.address } },
    ]);
    const unadopted = planFor({ ...withLink("m-dcos", { alias: undefined }), addresses: [...addresses, stale] });
    expect(names(unadopted.links)).to.deep.equal(["link.set"]);
    expect(unadopted.local).to.deep.equal([]);
  });

  it("re-adds an address that failed duplicate address detection", () => {
    const addresses = settled(DESIRED).addresses.map((entry) => ({
      ...entry,
      dadFailed: entry.address.ip.family === 6,
    }));
    const kinds = names(planFor({ addresses }).local);
    expect(kinds).to.deep.equal(["address.delete", "address.add", "address.delete", "address.add"]);
  });

  it("installs the isolation table unless it is in sync, and removes it if unneeded", () => {
    const overlays = [{ name: "iso", subnet: "9.0.0.0/8", prefix: 24, isolated: true }];
    const isolated = tableFor(1, { overlays });
    const planned = (isolation: KernelState["isolation"], desired: DesiredState) =>
      planOverlay(desired, { ...settled(desired), isolation }).isolation;
    const states = ["fits", "differs", "absent"] as const;
    expect(states.map((state) => planned(state, isolated))).to.deep.equal([false, true, true]);
    expect([planned("absent", DESIRED), planned("differs", DESIRED)]).to.deep.equal([false, true]);
  });

  it("takes everything down when no overlay is left", () => {
    const plan = planFor({}, tableFor(1, { overlays: [] }));
    expect(names(plan.links)).to.deep.equal(["link.delete", "link.delete", "link.delete"]);
    expect(names(plan.local)).to.deep.equal(["rule.delete", "rule.delete"]);
    // Deleting a link also removes its neighbors, FDB entries, addresses and routes.
    expect(plan.peers.map(describeOperation)).to.deep.equal([
      "delete route unreachable 9.0.0.0/23",
      "delete route unreachable 9.0.2.0/24",
      "delete route unreachable fd01:b::/79",
      "delete route unreachable fd01:b:0:0:2::/80",
    ]);
  });
});

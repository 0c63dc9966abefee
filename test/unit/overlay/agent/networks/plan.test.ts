import { expect } from "chai";
import { DCOS_NETWORK, parseOverlayNetwork } from "../../../../../cluster/allocation/network.ts";
import { laneOf } from "../../../../../cluster/networks/lane.ts";
import { parsePrefix } from "../../../../../lib/address.ts";
import { planOverlay, type WriteRequest } from "../../../../../overlay/agent/networks/plan.ts";

const BACK = { name: "back", subnet: "172.31.0.0/20", prefix: 24, internal: true, project: "shop" };
const FLAT = { name: "flat", subnet: "192.168.9.0/24", prefix: 27, gateway: "192.168.9.1", static: ["192.168.9.2"] };
const NETWORK = parseOverlayNetwork({ ...DCOS_NETWORK, overlays: [...DCOS_NETWORK.overlays, BACK, FLAT] });

function plan(
  options: Partial<WriteRequest>,
  routes: readonly string[] = [],
  nodes = 3,
  pool: readonly string[] = [],
  lane?: number,
) {
  const hostRanges = routes.map((route) => ({ prefix: parsePrefix(route), by: `the route ${route}` }));
  const request = { action: "create", name: "red", ...options } as WriteRequest;
  return planOverlay({
    request,
    network: NETWORK,
    pool: pool.map(parsePrefix),
    reserved: [],
    upstreams: [],
    hostRanges,
    lane,
    nodes,
    tried: "plan",
  });
}

describe("planning a network", () => {
  it("selects a range that avoids the hosts' routes and has room for growth", () => {
    expect(plan({ closed: false }, ["10.0.0.0/8"])).to.deep.equal({
      subnet: "100.127.0.0/16",
      prefix: 24,
      enabled: true,
    });
    expect(plan({ closed: false }, [], 1000).subnet).to.equal("10.240.0.0/12");
    expect(plan({ ipv4: false, ipv6: true })).to.have.keys("subnet6", "prefix6", "enabled", "closed");
  });

  for (const options of [{ closed: false }, { closed: true }, { ipv4: false, ipv6: true }]) {
    it(`selects different ranges for ${JSON.stringify(options)} on the masters of a partitioned cluster`, () => {
      const ranges = [undefined, ...[1n, 2n, 3n, 4n, 5n].map(laneOf)].flatMap((lane) => {
        const used: string[] = [];
        while (used.length < 5) {
          const { subnet, subnet6 } = plan(options, used, 3, [], lane);
          used.push(subnet ?? subnet6 ?? "");
        }
        return used;
      });
      expect(new Set(ranges).size).to.equal(30);
    });
  }

  it("makes a closed network with room for 256 nodes by default", () => {
    expect(plan({}, ["10.255.250.0/24"])).to.deep.equal({
      subnet: "10.254.0.0/16",
      prefix: 24,
      enabled: true,
      closed: true,
    });
    expect(plan({}, [], 100).subnet).to.equal("10.254.0.0/15");
    expect(plan({ internal: true, project: "shop" })).to.include({ closed: true, internal: true, project: "shop" });
    expect(plan({ isolated: true })).to.have.keys("subnet", "prefix", "enabled", "isolated");
  });

  it("gives closed networks smaller ranges as the addresses run out", () => {
    const listLengths = (count: number, pool: readonly string[], routes: readonly string[] = []) => {
      const used = [...routes];
      for (let index = 0; index < count; index++) used.push(plan({}, used, 3, pool).subnet ?? "");
      const ranges = used.slice(routes.length);
      const byLength = Map.groupBy(ranges, (range) => parsePrefix(range).length);
      return Object.fromEntries([...byLength].map(([length, each]) => [length, each.length]));
    };
    expect(listLengths(97, ["10.64.0.0/12"])).to.deep.equal({ 17: 1, 18: 31, 19: 31, 20: 34 });
    expect(listLengths(16, ["10.64.0.0/16"])).to.deep.equal({ 20: 16 });
    expect(listLengths(40, [], ["10.0.0.0/8", "10.1.0.0/16"])).to.deep.equal({ 16: 33, 17: 7 });
  });

  it("selects ranges only from the pool", () => {
    const pool = ["172.31.0.0/19"];
    expect(plan({ ipv6: true }, [], 3, pool)).to.include({
      subnet: "172.31.16.0/20",
      subnet6: "fd01:e:ffff:ffff::/64",
    });
    expect(plan({ closed: false }, [], 3, pool).subnet).to.equal("172.31.16.0/20");
    expect(() => plan({}, ["172.31.20.0/24"], 3, pool)).to.throw("network_pool setting has no free IPv4 range");
    expect(plan({ subnet: "10.1.0.0/16" }, [], 3, pool).subnet).to.equal("10.1.0.0/16");
  });

  it("changes the kind of a network, but never drops its project silently", () => {
    const update = (options: Partial<WriteRequest>) => {
      const { subnet, prefix, enabled, ...access } = plan({ action: "update", name: "back", ...options });
      return access;
    };
    expect(update({ enabled: false })).to.deep.equal({ closed: true, internal: true, project: "shop" });
    expect(update({ internal: false })).to.deep.equal({ closed: true, project: "shop" });
    expect(update({ closed: false, project: "" })).to.deep.equal({});
    expect(update({ isolated: true, project: "" })).to.deep.equal({ isolated: true });
    expect(update({ name: "dcos", internal: true })).to.deep.equal({ closed: true, internal: true });
    expect(() => update({ closed: false })).to.throw("add --no-project");
  });

  it("divides a small range among the nodes", () => {
    expect(plan({ subnet: "192.168.5.0/24" }).prefix).to.equal(28);
  });

  it("keeps the values that an update omits", () => {
    expect(plan({ action: "update", name: "dcos", isolated: true })).to.deep.equal({
      subnet: "9.0.0.0/8",
      prefix: 24,
      enabled: true,
      isolated: true,
    });
  });

  it("lets a forced request overlap a route, but not a network", () => {
    expect(() => plan({ subnet: "10.1.0.0/16" }, ["10.0.0.0/8"])).to.throw("overlaps the route");
    expect(plan({ subnet: "10.1.0.0/16", force: true }, ["10.0.0.0/8"]).subnet).to.equal("10.1.0.0/16");
    expect(() => plan({ subnet: "9.1.0.0/16", force: true })).to.throw("overlaps network dcos");
  });

  it("rejects the name of another network's Docker lease directory", () => {
    for (const name of ["dcos.docker", "dcos.docker6"]) expect(() => plan({ name })).to.throw("are reserved");
    expect(plan({ name: "dcos.dockers" })).to.include({ closed: true });
  });

  it("rejects unusable requests", () => {
    expect(() => plan({ name: "../x" })).to.throw("the name must be");
    expect(() => plan({ subnet: "10.1.0.1/16" })).to.throw("use 10.1.0.0/16");
    expect(() => plan({ subnet: "fd02::/64" })).to.throw("not an IPv4 subnet");
    expect(() => plan({ subnet: "127.1.0.0/16" })).to.throw("loopback");
    expect(() => plan({ subnet: "10.1.0.0/23", prefix: 24 })).to.throw("only 2 of 3 nodes");
    expect(() => plan({ isolated: true, internal: true })).to.throw("cannot be combined");
    expect(() => plan({ closed: false, internal: true })).to.throw("requires a closed network");
    expect(() => plan({ project: "My Shop" })).to.throw("project must be");
    expect(() => plan({ ipv4: false })).to.throw("no address family");
    expect(() => plan({ ipv6: true }, ["fd00::/8"])).to.throw("no free private IPv6 range");
  });
});

describe("planning a flat network", () => {
  const subnet = "172.20.0.0/24";

  it("divides the range among twice the nodes, and at least eight", () => {
    expect(plan({ subnet, static: ["172.20.0.10", "172.20.0.2", "172.20.0.2"] })).to.deep.equal({
      subnet,
      prefix: 27,
      enabled: true,
      closed: true,
      gateway: "172.20.0.1",
      static: ["172.20.0.2", "172.20.0.10"],
    });
    expect(plan({ subnet, static: [] }, [], 8).prefix).to.equal(28);
    expect(plan({ subnet, dynamic: "172.20.0.128/25" }).prefix).to.equal(28);
    expect(() => plan({ subnet, dynamic: "172.20.0.128/30" })).to.throw("for only 2 of 3 nodes");
  });

  for (const [options, message] of [
    [{ static: ["172.20.0.2"] }, "add --subnet"],
    [{ subnet, static: ["172.20.1.2"] }, "172.20.1.2 is not a host address"],
    [{ subnet, static: ["172.20.0.255"] }, "172.20.0.255 is not a host address"],
    [{ subnet, static: ["172.20.0.1"] }, "is the gateway"],
    [{ subnet, static: ["fd00::2"] }, "not an IPv4 address"],
    [{ subnet, gateway: "172.20.0.0" }, "not a host address"],
    [{ subnet, dynamic: "172.21.0.0/25" }, "is not inside"],
    [{ subnet, static: [], closed: false }, "requires a closed network"],
    [{ subnet, static: [], ipv6: true }, "only an IPv4 range"],
    [{ action: "update", name: "back", static: [] }, "cannot become flat"],
    [{ action: "update", name: "flat", subnet: "192.168.8.0/23" }, "cannot change"],
  ] satisfies [Partial<WriteRequest>, string][]) {
    it(`rejects ${JSON.stringify(options)}`, () => expect(() => plan(options)).to.throw(message));
  }

  it("keeps the static addresses in an update unless it replaces them", () => {
    expect(plan({ action: "update", name: "flat", internal: true }).static).to.deep.equal(["192.168.9.2"]);
    expect(plan({ action: "update", name: "flat", static: [] }))
      .to.include({ gateway: "192.168.9.1" })
      .but.not.have.property("static");
  });
});

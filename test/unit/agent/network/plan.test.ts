import { expect } from "chai";
import { planOverlay, type WriteRequest } from "../../../../agent/network/plan.ts";
import { parsePrefix } from "../../../../lib/address.ts";
import { DEFAULT_NETWORK, parseOverlayNetwork } from "../../../../overlay/leader/network.ts";

function plan(options: Partial<WriteRequest>, routes: readonly string[] = [], nodes = 3) {
  const hostRanges = routes.map((route) => ({ prefix: parsePrefix(route), by: `the route ${route}` }));
  const request = { action: "create", name: "red", ...options } as WriteRequest;
  return planOverlay({
    request,
    network: parseOverlayNetwork(DEFAULT_NETWORK),
    reserved: [],
    hostRanges,
    nodes,
    tried: "plan",
  });
}

describe("planning a network", () => {
  it("selects a range that avoids the hosts' routes and has room for growth", () => {
    expect(plan({}, ["10.0.0.0/8"])).to.deep.equal({ subnet: "100.127.0.0/16", prefix: 24, enabled: true });
    expect(plan({}, [], 1000).subnet).to.equal("10.240.0.0/12");
    expect(plan({ ipv4: false, ipv6: true })).to.have.keys("subnet6", "prefix6", "enabled");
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

  it("rejects unusable requests", () => {
    expect(() => plan({ name: "../x" })).to.throw("the name must be");
    expect(() => plan({ subnet: "10.1.0.1/16" })).to.throw("use 10.1.0.0/16");
    expect(() => plan({ subnet: "fd02::/64" })).to.throw("not an IPv4 subnet");
    expect(() => plan({ subnet: "127.1.0.0/16" })).to.throw("loopback");
    expect(() => plan({ subnet: "10.1.0.0/23", prefix: 24 })).to.throw("only 2 of 3 nodes");
    expect(() => plan({ ipv4: false })).to.throw("no address family");
    expect(() => plan({ ipv6: true }, ["fd00::/8"])).to.throw("no free private IPv6 range");
  });
});

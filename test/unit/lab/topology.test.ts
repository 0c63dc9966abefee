import { expect } from "chai";
import { parseNodesFile } from "../../../cluster/networks/nodes-file.ts";
import { buildLabNodes, parseOverlay, renderNodesFile } from "../../../lab/topology.ts";
import { formatPrefix } from "../../../lib/address.ts";

describe("the topology of a lab", () => {
  it("numbers hosts and gives each an underlay address of both families", () => {
    expect(buildLabNodes(2, "both")).to.deep.equal([
      { name: "n1", address: "10.77.0.1", address6: "fd77::1" },
      { name: "n2", address: "10.77.0.2", address6: "fd77::2" },
    ]);
    expect(buildLabNodes(64, "both").at(-1)?.address6).to.equal("fd77::40");
    expect(buildLabNodes(1, "ipv4")).to.deep.equal([{ name: "n1", address: "10.77.0.1" }]);
  });

  for (const count of [0, 65, -1, 1.5, Number.NaN]) {
    it(`rejects ${count} hosts`, () => {
      expect(() => buildLabNodes(count, "both")).to.throw("a lab must have 1 to 64");
    });
  }

  it("generates a valid nodes file with one dual-stack overlay", () => {
    const cluster = parseNodesFile(renderNodesFile(buildLabNodes(3, "both"), [], false));
    expect(cluster.overlays.map(({ name }) => name)).to.deep.equal(["dcos"]);
    const part = cluster.nodes[1]?.subnets.get("dcos");
    expect([part?.v4, part?.v6].map((prefix) => prefix && formatPrefix(prefix))).to.deep.equal([
      "9.0.1.0/24",
      "fd01:b:0:0:1::/80",
    ]);
  });

  it("leaves every IPv6 address out of an IPv4-only lab", () => {
    const text = renderNodesFile(buildLabNodes(2, "ipv4"), [parseOverlay("dev=10.90.0.0/16,fd01:90::/64")], true);
    expect(text).to.not.include("::");
    expect(parseNodesFile(text).overlays[0]?.v6).to.equal(undefined);
  });

  it("reads overlays with one or two subnets, isolated or not, in any order", () => {
    expect(parseOverlay("dev=fd01:90::/64,isolated,10.90.0.0/16")).to.deep.equal({
      name: "dev",
      subnet: "10.90.0.0/16",
      prefix: 24,
      subnet6: "fd01:90::/64",
      prefix6: 80,
      isolated: true,
    });
    expect(parseOverlay("dev=10.90.0.0/16")).to.deep.equal({ name: "dev", subnet: "10.90.0.0/16", prefix: 24 });
  });

  for (const spec of [
    "",
    "dev",
    "=10.0.0.0/8",
    "dev=",
    "dev=isolated",
    "dev=10.0.0.0/8,10.1.0.0/16",
    "dev=10.0.0.0/8,x",
  ]) {
    it(`rejects the overlay ${JSON.stringify(spec)}`, () => {
      expect(() => parseOverlay(spec)).to.throw("use a value such as dev=");
    });
  }
});

import { expect } from "chai";
import type { Cluster } from "../../../cluster/networks/cluster.ts";
import { formatPrefix, parsePrefix } from "../../../lib/address.ts";
import { listAllocated } from "../../../overlay/allocated.ts";
import { buildEgressCommands } from "../../../overlay/egress.ts";
import { parseDcosNodes } from "../../support/cluster/dcos-nodes.ts";

function clusterWith(...subnets: string[]): Cluster {
  const nodes = subnets.map((dcos, at) => ({ name: `n${at}`, address: `10.0.0.${at + 1}`, subnets: { dcos } }));
  return parseDcosNodes(JSON.stringify({ overlays: [{ name: "dcos", subnet: "9.0.0.0/8", prefix: 24 }], nodes }));
}

function allocated(cluster: Cluster, ...earlier: string[]): string {
  return cluster.overlays
    .flatMap((overlay) => listAllocated(overlay, cluster, earlier.map(parsePrefix)))
    .map(formatPrefix)
    .join(" ");
}

describe("the allocated parts of an overlay", () => {
  const scattered = clusterWith("9.0.1.0/24", "9.0.4.0/24", "9.255.255.0/24");

  it("are exactly the subnets of a nodes file", () => {
    expect(allocated(scattered)).to.equal("9.0.1.0/24 9.0.4.0/24 9.255.255.0/24");
  });

  it("include the gaps that a leader left, except below an allocation from the top", () => {
    expect(allocated({ ...scattered, isAllocatedInOrder: true })).to.equal("9.0.0.0/22 9.0.4.0/24 9.255.255.0/24");
  });

  it("keep earlier subnets only while they are in the overlay's range", () => {
    expect(allocated(clusterWith("9.0.1.0/24"), "9.0.0.0/22", "10.9.0.0/24", "8.0.0.0/7")).to.equal("9.0.0.0/22");
  });

  describe("and masquerading", () => {
    const commands = (claimed: string, ...routed: string[]) =>
      buildEgressCommands(
        {
          cluster: clusterWith("9.0.0.0/24", "9.0.1.0/24"),
          node: "n1",
          claimed: [parsePrefix(claimed)],
          routes: routed.map((dst) => ({ dst: parsePrefix(dst), dev: "eth0" })),
        },
        { hasFlowCache: false },
      ).map(String);

    it("exempt allocated subnets and destinations with their own route", () => {
      expect(commands("9.0.0.0/23", "0.0.0.0/0", "9.7.0.0/16").at(-1)).to.include(
        "ip daddr { 9.0.0.0/8 } ip daddr != { 9.0.0.0/23, 9.7.0.0/16 } ip saddr { 9.0.1.0/24 } masquerade",
      );
    });

    it("can keep the source address of containers in the tunnel", () => {
      const input = { cluster: clusterWith("9.0.0.0/24", "9.0.1.0/24"), node: "n1", routes: [] };
      expect(
        buildEgressCommands({ ...input, claimed: [parsePrefix("9.0.0.0/8")] }, { hasFlowCache: false }).map(String),
      ).to.include.members([
        "add rule inet dcos_egress tunnel ip saddr { 9.0.1.0/24 } snat ip to ip saddr",
        'add rule inet dcos_egress postrouting oifname "vtep1024" goto tunnel',
      ]);
    });

    it("masquerade nothing if the whole range is claimed", () => {
      expect(commands("9.0.0.0/8").join()).not.to.include("masquerade");
    });
  });
});

import { expect } from "chai";
import type { Cluster, ClusterNode } from "../../../../cluster/networks/cluster.ts";
import { markDeparted } from "../../../../cluster/networks/departed.ts";
import { formatPrefix, parseIp } from "../../../../lib/address.ts";
import { buildBarrierTable } from "../../../../overlay/encryption/barrier-table.ts";
import { computePeers } from "../../../../overlay/encryption/peers.ts";
import { computeDesiredState, type DesiredStateInput } from "../../../../overlay/table.ts";
import { parseDcosNodes } from "../../../support/cluster/dcos-nodes.ts";

const NODES = [1, 2, 3].map((n) => ({ name: `n${n}`, address: `10.0.0.${n}`, address6: `fd00::${n}` }));
const CLUSTER = parseDcosNodes(JSON.stringify({ nodes: NODES }));
const SELF = CLUSTER.nodes[0] as ClusterNode;
const AFTER_LEAVE = markDeparted(CLUSTER, "n1", ["n3"]);
const REQUIRED = {
  ...{ mode: "required", port: 64_001, linkIndex: 9, hasDevice: true, hidden: ["n3"] },
  ...{ peers: new Set(["n2", "n3"]), revoked: new Set<string>() },
} as DesiredStateInput["encryption"];

describe("a node that has left", () => {
  for (const [tunnel, encryption] of Object.entries({ VXLAN: undefined, WireGuard: REQUIRED })) {
    it(`loses only the ${tunnel} routes to its underlay addresses`, () => {
      const underlay = { dev: "eth0", linkMtu: 1500, pathMtu: undefined };
      const listRouted = (cluster: Cluster) => {
        const { routes } = computeDesiredState({ cluster, self: SELF, underlay, ipv6: true, encryption });
        return new Set(routes.values().map(({ dst }) => formatPrefix(dst)));
      };
      expect([...listRouted(CLUSTER).difference(listRouted(AFTER_LEAVE))]).to.have.members([
        "10.0.0.3/32",
        "fd00::3/128",
      ]);
    });
  }

  it("can receive plaintext under required encryption", () => {
    const table = buildBarrierTable(AFTER_LEAVE, SELF, ["eth0"]).join("\n");
    expect(table).to.include("10.0.0.2").and.not.include("10.0.0.3");
  });

  it("yields its address in WireGuard to the node that replaces it", () => {
    const nodes = AFTER_LEAVE.nodes.map((node) => (node.hasLeft ? { ...node, address: parseIp("10.0.0.2") } : node));
    const keys = new Map(nodes.map(({ name }) => [name, name]));
    const peers = computePeers({ ...CLUSTER, nodes }, nodes[0] as ClusterNode, keys, 64_001);
    const owners = peers.filter(({ allowedIps }) => allowedIps.map(formatPrefix).includes("10.0.0.2/32"));
    expect(owners.map(({ node }) => node.name)).to.deep.equal(["n2"]);
  });

  it("loses its mark when it returns", () => {
    expect(markDeparted(AFTER_LEAVE, "n1", ["n3"])).to.equal(AFTER_LEAVE);
    expect(markDeparted(AFTER_LEAVE, "n1", [])).to.deep.equal(CLUSTER);
  });

  it("is not marked if it is this node or has returned to the DC/OS daemon", () => {
    const cluster = { ...CLUSTER, nodes: [SELF, { ...SELF, name: "dcos-10.0.0.2" }] };
    expect(markDeparted(cluster, "n1", ["n1", "dcos-10.0.0.2"])).to.equal(cluster);
  });
});

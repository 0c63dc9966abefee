import { expect } from "chai";
import { formatIp } from "../../../../lib/address.ts";
import { deriveVni, type MulticastInput, selectNetworks } from "../../../../overlay/multicast/networks.ts";
import { testCluster } from "../../../support/overlay/suite.ts";

function select(members: Record<string, string[]>, changes: Partial<MulticastInput> = {}, file = {}, nodes = 3) {
  const overlays = Object.keys(members).map((name, index) => ({
    ...{ name, subnet: `10.${200 + index}.0.0/20`, prefix: 24, closed: true },
    ...(name !== "plain" && { project: "shop" }),
  }));
  const cluster = testCluster(nodes, { overlays, ...file });
  const { carried, divided } = selectNetworks({
    cluster,
    self: cluster.nodes[0] as MulticastInput["self"],
    isEnabled: true,
    listMembers: (network) => members[network] ?? [],
    supportsMulticast: () => true,
    ...changes,
  });
  return { carried: Object.fromEntries(carried.map(({ name, peers }) => [name, peers.map(formatIp)])), divided };
}

describe("the networks whose multicast a node carries", () => {
  it("have an identifier that every release must derive alike", () => {
    expect(deriveVni("shop_default")).to.equal(0xcaecec);
  });

  it("are the project networks with containers, and lead only to the nodes that have some", () => {
    const members = { both: ["n1", "n3", "forgotten"], here: ["n1"], there: ["n2"], empty: [], plain: ["n1", "n2"] };
    const carried = { both: ["44.128.0.3"], here: [], there: ["44.128.0.2"] };
    expect(select(members)).to.deep.equal({ carried, divided: [] });
    expect(select({ here: ["n1"] }, {}, {}, 1)).to.deep.equal({ carried: {}, divided: [] });
  });

  it("are divided only if this node and one without support have containers", () => {
    const members = { all: ["n1", "n2", "n3"], there: ["n2", "n3"] };
    expect(select(members, { supportsMulticast: (node) => node !== "n2" })).to.deep.equal({
      carried: { all: ["44.128.0.3"], there: ["44.128.0.3"] },
      divided: [{ name: "all", reason: "unsupported", nodes: ["n2"] }],
    });
    expect(select({ both: ["n1", "n2"], here: ["n1"] }, { isEnabled: false })).to.deep.equal({
      carried: {},
      divided: [{ name: "both", reason: "disabled" }],
    });
  });

  it("never share an identifier with each other or with the tunnel", () => {
    const [first, second] = ["net1669", "net2713"] as const;
    expect(select({ [first]: ["n1", "n2"], [second]: [] })).to.deep.equal({
      carried: {},
      divided: [{ name: first, reason: "collision", other: second }],
    });
    expect(select({ shop: ["n1", "n2"] }, {}, { vni: deriveVni("shop") })).to.deep.equal({
      carried: {},
      divided: [{ name: "shop", reason: "collision", other: "the tunnel" }],
    });
  });
});

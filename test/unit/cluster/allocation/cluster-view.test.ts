import { expect } from "chai";
import { buildAssignment } from "../../../../cluster/allocation/assignment.ts";
import { buildCluster, type NodeAddresses } from "../../../../cluster/allocation/cluster-view.ts";
import { register } from "../../../../cluster/allocation/register.ts";
import { buildRegistry, createDraft, type Draft } from "../../../../cluster/allocation/registry.ts";
import type { Cluster } from "../../../../cluster/networks/cluster.ts";
import { formatIp, formatPrefix, parseIp } from "../../../../lib/address.ts";
import { parseDcosNodes } from "../../../support/cluster/dcos-nodes.ts";
import { network, node } from "./fixture.ts";

function registered(changes: object = {}): Draft {
  const draft = createDraft(buildRegistry(network(changes), []));
  for (const number of [1, 2, 3]) register(draft, node(`n${number}`, `10.0.0.${number}`), () => undefined);
  return draft;
}

function view(draft: Draft, addressesOf: (id: string) => NodeAddresses | undefined = () => undefined): Cluster {
  const assignments = [...draft.records].map(([id, record]) => buildAssignment(id, record, [], draft.network, 4));
  const networks = [{ epoch: 4, network: draft.network }];
  const cluster = buildCluster({ networks, assignments, addressesOf, vni: 1024, port: 64_000, overlayMtu: undefined });
  if (cluster === undefined) throw new Error("a leader has spoken");
  return cluster;
}

describe("the cluster from facts", () => {
  it("matches the equivalent nodes file", () => {
    const nodes = [1, 2, 3].map((number) => ({ name: `n${number}`, address: `10.0.0.${number}` }));
    expect(view(registered())).to.deep.equal({
      ...parseDcosNodes(JSON.stringify({ nodes })),
      isAllocatedInOrder: true,
    });
  });

  it("is undefined until a leader publishes", () => {
    const nothing = { networks: [], assignments: [], addressesOf: () => undefined };
    expect(buildCluster({ ...nothing, vni: 1, port: 1, overlayMtu: undefined })).to.equal(undefined);
  });

  it("takes the highest epoch's configuration", () => {
    const [low, high] = [network({ vtep_mtu: 1400 }), network({ vtep_mtu: 1300 })];
    const networks = [
      { epoch: 9, network: high },
      { epoch: 2, network: low },
    ];
    const rest = { assignments: [], addressesOf: () => undefined, vni: 1, port: 1, overlayMtu: undefined };
    expect(buildCluster({ networks, ...rest })?.vtepMtu).to.equal(1300);
  });

  it("prefers a node's self-reported address", () => {
    const moved = { address: parseIp("10.0.9.9"), address6: parseIp("fd00::9") };
    const { nodes } = view(registered(), (id) => (id === "n2" ? moved : undefined));
    expect(nodes.map(({ address }) => formatIp(address))).to.deep.equal(["10.0.0.1", "10.0.9.9", "10.0.0.3"]);
  });

  it("resolves a duplicate address with the leader's record", () => {
    const draft = registered();
    register(draft, node("new", "10.0.0.2"), () => undefined);
    const { nodes } = view(draft, (id) =>
      id === "n2" ? { address: parseIp("10.0.0.2"), address6: undefined } : undefined,
    );
    expect(nodes.map(({ name }) => name)).to.deep.equal(["n1", "n3", "new"]);
  });

  it("includes a disabled overlay only while a node has a subnet in it", () => {
    const overlay = { name: "x", subnet: "9.0.0.0/8", prefix: 24 };
    const draft = registered({ overlays: [overlay] });
    draft.network = network({ overlays: [{ ...overlay, enabled: false }] });
    expect(view(draft).overlays.map(({ name }) => name)).to.deep.equal(["x"]);
    draft.records.clear();
    expect(view(draft).overlays).to.deep.equal([]);
  });

  it("omits subnets outside the current range", () => {
    const draft = registered({ overlays: [{ name: "x", subnet: "9.0.0.0/8", prefix: 24 }] });
    draft.network = network({ overlays: [{ name: "x", subnet: "10.64.0.0/16", prefix: 24 }] });
    expect(view(draft).nodes[0]?.subnets.get("x")).to.deep.equal({ v4: undefined, v6: undefined });
    const [first] = view(registered()).nodes;
    expect([...(first?.subnets.values() ?? [])].map(({ v4 }) => v4 && formatPrefix(v4))[0]).to.equal("9.0.0.0/24");
  });
});

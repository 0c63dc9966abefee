import { expect } from "chai";
import { buildAssignment } from "../../../../cluster/allocation/assignment.ts";
import { buildCluster, type ClusterFacts } from "../../../../cluster/allocation/cluster-view.ts";
import { assignmentFromBody, networkFromBody, toAssignmentBody } from "../../../../cluster/allocation/fact-body.ts";
import { register } from "../../../../cluster/allocation/register.ts";
import { buildRegistry, createDraft, type Draft } from "../../../../cluster/allocation/registry.ts";
import { network, node } from "./fixture.ts";

const TUNNEL = { vni: 1024, port: 64_000 };

function registered(changes: object = {}): Draft {
  const draft = createDraft(buildRegistry(network(changes), []));
  for (const number of [1, 2, 3]) register(draft, node(`n${number}`, `10.0.0.${number}`), () => undefined);
  return draft;
}

function assignments({ records, refusals, network: present }: Draft) {
  return [...records].map(([id, record]) => buildAssignment(id, record, refusals.get(id) ?? [], present, 7));
}

describe("an assignment fact body", () => {
  it("lets every node reconstruct the leader's cluster", () => {
    const overlays = [
      { name: "both", subnet: "9.0.0.0/8", prefix: 24, subnet6: "fd01:b::/64", prefix6: 80, isolated: true },
      { name: "off", subnet: "10.64.0.0/16", prefix: 24, enabled: false },
    ];
    const draft = registered({ overlays, vtep_mtu: 1400 });
    const expected = assignments(draft);
    const bodies = expected.flatMap((each) => {
      const body = toAssignmentBody(each, draft.network, TUNNEL);
      return body === undefined ? [] : [JSON.parse(JSON.stringify(body))];
    });
    const addressesOf: ClusterFacts["addressesOf"] = (id) => draft.records.get(id);
    const rest = { addressesOf, ...TUNNEL, overlayMtu: undefined };
    const networks = [{ epoch: 7, network: draft.network }];
    const read = buildCluster({
      networks: bodies.flatMap((body) => networkFromBody(body) ?? []),
      assignments: bodies.map(assignmentFromBody),
      ...rest,
    });
    expect(read).to.deep.equal(buildCluster({ networks, assignments: expected, ...rest }));
    expect(read?.nodes).to.have.length(3);
    for (const body of bodies) expect(networkFromBody(body)).to.deep.equal(networks[0]);
  });

  it("includes the reason for each denied overlay", () => {
    const draft = registered({ overlays: [{ name: "x", subnet: "9.0.0.0/23", prefix: 24 }] });
    const bodies = assignments(draft).map((each) => toAssignmentBody(each, draft.network, TUNNEL));
    expect(bodies[0]?.overlays[0]).to.include({ subnet: "9.0.0.0/24", mesosBridge: true, dockerBridge: true });
    expect(bodies[2]?.overlays[0]).to.include({ mesosBridge: false }).and.not.to.have.property("subnet");
    expect(bodies[2]?.overlays[0]?.refusal).to.match(
      /all 2 entries of overlay x subnet .*; forget decommissioned nodes/,
    );
  });

  it("includes the reason for rejecting a node", () => {
    const draft = createDraft(buildRegistry(network(), []));
    register(draft, node("lost", "9.1.2.3"), () => undefined);
    const refused = buildAssignment("lost", undefined, draft.refusals.get("lost") ?? [], draft.network, 3);
    const body = toAssignmentBody(refused, draft.network, TUNNEL);
    expect(body).to.deep.include({ node: "lost", epoch: 3, overlays: [] }).and.not.to.have.property("vtep");
    expect(body?.refusal).to.match(/^address: .*9\.1\.2\.3 lies inside overlay/);
    expect(body && networkFromBody(body)).to.equal(undefined);
    expect(body && assignmentFromBody(body).vtep).to.equal(undefined);
  });

  it("is absent for an unallocated or superseded node", () => {
    const draft = registered();
    register(draft, node("new", "10.0.0.2"), () => undefined);
    const bodies = assignments(draft).map((each) => toAssignmentBody(each, draft.network, TUNNEL)?.node);
    expect(bodies).to.deep.equal(["n1", undefined, "n3", "new"]);
    expect(toAssignmentBody(buildAssignment("x", undefined, [], draft.network, 1), draft.network, TUNNEL)).to.equal(
      undefined,
    );
  });
});

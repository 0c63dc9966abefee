import { expect } from "chai";
import * as fc from "fast-check";
import { buildAssignment } from "../../../../cluster/allocation/assignment.ts";
import { toAssignmentBody } from "../../../../cluster/allocation/fact-body.ts";
import { register } from "../../../../cluster/allocation/register.ts";
import { buildRegistry, createDraft } from "../../../../cluster/allocation/registry.ts";
import { allocationsFromView } from "../../../../cluster/allocation/remembered.ts";
import { defaultAllocationRequest } from "../../../../cluster/allocation/types.ts";
import { FactView } from "../../../../facts/view.ts";
import { formatIp } from "../../../../lib/address.ts";
import { assignmentFact, nodeFact } from "../../../support/cluster/facts.ts";
import { network, node } from "./fixture.ts";

describe("allocations recovered from the view", () => {
  it("match the leader's store", async () => {
    const role = fc.constantFrom("agent" as const, "master" as const);
    await fc.assert(
      fc.property(fc.array(role, { minLength: 1, maxLength: 12 }), (roles) => {
        const draft = createDraft(buildRegistry(network(), []));
        const view = new FactView();
        for (const [number, each] of roles.entries()) {
          const { id, address, ...rest } = node(`n${number}`, `10.0.0.${number + 1}`);
          register(draft, { ...rest, id, address, allocationRequest: defaultAllocationRequest(each) }, () => undefined);
          const fact = nodeFact(id);
          view.apply([{ type: "put", fact: { ...fact, body: { ...fact.body, addresses: [formatIp(address)] } } }]);
        }
        for (const [id, record] of draft.records) {
          const body = toAssignmentBody(buildAssignment(id, record, [], draft.network, 5), draft.network, {
            vni: 1,
            port: 2,
          });
          if (body !== undefined) view.apply([{ type: "put", fact: { ...assignmentFact("m", id, 5), body } }]);
        }
        const remembered = allocationsFromView(view.snapshot());
        expect(remembered?.epoch).to.equal(5);
        expect(remembered?.network).to.deep.equal(draft.network);
        expect(remembered?.records).to.have.deep.members([...draft.records.values()]);
      }),
    );
  });

  it("include nodes without a node fact, and prefer the live node for a shared address", () => {
    const view = new FactView();
    view.apply([{ type: "put", fact: assignmentFact("m", "silent", 5, 1) }]);
    for (const [id, number] of [
      ["former", 2],
      ["present", 3],
    ] as const) {
      view.apply([{ type: "put", fact: nodeFact(id) }]);
      view.apply([{ type: "put", fact: assignmentFact("m", id, 5, number) }]);
    }
    view.apply([{ type: "owner", owner: "present", liveness: "alive" }]);
    view.apply([{ type: "owner", owner: "former", liveness: "unreachable" }]);
    const records = allocationsFromView(view.snapshot())?.records ?? [];
    const shown = records.map(({ id, superseded }) => `${id} ${superseded}`);
    expect(shown).to.have.members(["silent true", "former true", "present false"]);
    buildRegistry(network(), records);
  });

  it("are undefined if no node has an assignment", () => {
    expect(allocationsFromView(new FactView().snapshot())).to.equal(undefined);
  });
});

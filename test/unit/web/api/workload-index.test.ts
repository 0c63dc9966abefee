import { expect } from "chai";
import * as fc from "fast-check";
import { type FactChange, FactView } from "../../../../facts/view.ts";
import { getWorkloadIndex, releaseUnusedWorkloadIndex } from "../../../../web/api/workload-index.ts";
import { endpointFact } from "../../../support/cluster/endpoints.ts";
import { assignmentFact, nodeFact, sampleTask, taskFact } from "../../../support/cluster/facts.ts";

const HEALTH = ["healthy", "unhealthy", "unknown"] as const;
const step = fc.oneof(
  fc.record({ task: fc.nat(12), owner: fc.constantFrom("n1", "n2"), health: fc.constantFrom(...HEALTH) }),
  fc.record({ gone: fc.nat(12), owner: fc.constantFrom("n1", "n2") }),
  fc.record({ node: fc.constantFrom("n1", "n2"), liveness: fc.constantFrom("alive", "unreachable") }),
  fc.record({ container: fc.nat(3), host: fc.nat(3), owner: fc.constantFrom("n1", "n2") }),
  fc.record({ subnet: fc.integer({ min: 1, max: 3 }) }),
);

type Step = typeof step extends fc.Arbitrary<infer Value> ? Value : never;

function changeOf(each: Step, version: number): FactChange {
  if ("gone" in each) return { type: "remove", owner: each.owner, name: `workload/F-0000/${each.gone}` };
  if ("node" in each) return { type: "owner", owner: each.node, liveness: each.liveness };
  if ("subnet" in each) return { type: "put", fact: assignmentFact("n1", "n1", version, each.subnet) };
  if ("container" in each) {
    const network = { overlay: "dcos", addresses: [`9.0.${each.host}.2`] };
    return { type: "put", fact: endpointFact(each.owner, `c${each.container}`, network) };
  }
  const { task, owner, health } = each;
  const overrides = { addresses: [{ address: `9.0.${task}.2` }], agent: { id: owner, addresses: ["10.0.0.1"] } };
  return {
    type: "put",
    fact: taskFact(owner, sampleTask({ id: String(task), health, ...overrides }), version, version),
  };
}

describe("the workload index", () => {
  it("matches a full rebuild after any sequence of changes", async () => {
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 40 }), (steps) => {
        const view = new FactView();
        for (const owner of ["n1", "n2"]) view.apply([{ type: "put", fact: nodeFact(owner, { agents: [owner] }) }]);
        const state = { facts: () => view.snapshot(), now: () => 0 };
        for (const [index, each] of steps.entries()) {
          view.apply([changeOf(each, index + 2)]);
          getWorkloadIndex(state);
        }
        const [followed, fresh] = [
          getWorkloadIndex(state),
          getWorkloadIndex({ ...state, facts: () => view.snapshot() }),
        ];
        expect(followed.sorted).to.deep.equal(fresh.sorted);
        expect(followed.networks).to.deep.equal(fresh.networks);
        const workloads = [...view.snapshot().inventory.values()];
        for (const id of ["n1", "n2"])
          expect(followed.countOnNode(id)).to.equal(workloads.filter(({ node }) => node === id).length);
        expect(followed.sorted).to.have.lengthOf(workloads.length);
      }),
    );
  });

  it("is released after ten seconds without use", () => {
    const view = new FactView();
    let now = 0;
    const state = { facts: () => view.snapshot(), now: () => now };
    const first = getWorkloadIndex(state);
    const isKeptAfter = (milliseconds: number): boolean => {
      now += milliseconds;
      releaseUnusedWorkloadIndex(state);
      return getWorkloadIndex(state) === first;
    };
    expect([10_000, 10_000, 10_001].map(isKeptAfter)).to.deep.equal([true, true, false]);
  });
});

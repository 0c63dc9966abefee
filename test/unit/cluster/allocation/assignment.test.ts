import { expect } from "chai";
import { buildAssignment, currentAssignments } from "../../../../cluster/allocation/assignment.ts";
import { forget } from "../../../../cluster/allocation/forget.ts";
import { register } from "../../../../cluster/allocation/register.ts";
import { buildRegistry, createDraft, type Draft } from "../../../../cluster/allocation/registry.ts";
import type { Assignment } from "../../../../cluster/allocation/types.ts";
import { network, node } from "./fixture.ts";

/** The registry after these nodes registered, in this order. */
function registered(...ids: string[]): Draft {
  const draft = createDraft(buildRegistry(network(), []));
  for (const id of ids) register(draft, node(id, `10.0.0.${id.charCodeAt(0) - 96}`), () => undefined);
  return draft;
}

function published(draft: Draft, epoch: number): Assignment[] {
  return [...draft.records].map(([id, record]) => buildAssignment(id, record, [], draft.network, epoch));
}

function shown(assignments: readonly Assignment[]): string[] {
  return assignments.map(({ node: id, epoch, vtep }) => `${id} ${epoch} ${vtep?.mac.slice(-2)}`);
}

describe("currentAssignments", () => {
  it("prefers the higher epoch regardless of arrival order", () => {
    const old = published(registered("a", "b"), 1);
    const fresh = published(registered("b", "a"), 2);
    expect(shown(currentAssignments([...old, ...fresh]))).to.deep.equal(["a 2 02", "b 2 01"]);
    expect(shown(currentAssignments([...fresh, ...old]))).to.deep.equal(["a 2 02", "b 2 01"]);
  });

  it("keeps old assignments that the new leader has not republished yet", () => {
    const draft = registered("a", "b", "c");
    const fresh = published(draft, 2).slice(0, 1);
    expect(shown(currentAssignments([...published(draft, 1), ...fresh]))).to.deep.equal(["a 2 01", "b 1 02", "c 1 03"]);
  });

  it("drops an old assignment whose resources were reallocated", () => {
    const draft = registered("a", "b");
    const old = published(draft, 1);
    forget(draft, "a");
    register(draft, node("c", "10.0.0.3"), () => undefined);
    expect(shown(currentAssignments([...old, ...published(draft, 2)]))).to.deep.equal(["b 2 02", "c 2 01"]);
  });

  it("includes a rejected node without allocations", () => {
    const refused = buildAssignment("x", undefined, [], network(), 3);
    expect(currentAssignments([refused])).to.deep.equal([refused]);
    expect(refused).to.include({ vtep: undefined, address: undefined });
  });
});

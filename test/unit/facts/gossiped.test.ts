import { expect } from "chai";
import { encodeFact } from "../../../facts/codec.ts";
import { factName } from "../../../facts/fact.ts";
import { changesFromGossip } from "../../../facts/gossiped.ts";
import { FactView } from "../../../facts/view.ts";
import { nodeFact, sampleTask, taskFact } from "../../support/cluster/facts.ts";

const FACT = taskFact("node-a", sampleTask(), 9);
const NAME = factName(FACT);

/** Applies gossip writes and returns the view and any errors. */
function viewAfter(owner: string, ...values: readonly (readonly [string, Uint8Array | undefined])[]) {
  const view = new FactView();
  const refused: string[] = [];
  for (const [key, value] of values)
    view.apply(changesFromGossip(owner, [{ key, value }], (error) => refused.push(error.message)));
  return { size: view.snapshot().inventory.registrations.size, view, refused };
}

describe("changesFromGossip", () => {
  it("accepts an owner that restarts at version 1", () => {
    const again = { ...FACT, version: 1, observedAt: 5 };
    const { view } = viewAfter("node-a", [NAME, encodeFact(FACT)], [NAME, encodeFact(again)]);
    expect([...view.snapshot().workloads.values()]).to.deep.equal([again]);
  });

  it("applies removals, including those of unknown facts", () => {
    const { size, refused } = viewAfter("node-a", [NAME, undefined], [NAME, encodeFact(FACT)], [NAME, undefined]);
    expect([size, refused.length]).to.deep.equal([0, 0]);
  });

  it("rejects a fact with the wrong owner or key", () => {
    const forged = viewAfter("node-b", [NAME, encodeFact(FACT)]);
    expect(forged.size).to.equal(0);
    expect(forged.refused[0]).to.match(/names a different owner, node-a/);
    const misplaced = viewAfter("node-a", ["node/node-a", encodeFact(FACT)]);
    expect(misplaced.size).to.equal(0);
    expect(misplaced.refused[0]).to.match(/the content belongs to the fact workload\//);
  });

  it("removes a fact that becomes invalid and continues", () => {
    const broken = encodeFact(FACT).subarray(1);
    const { size, refused } = viewAfter("node-a", [NAME, encodeFact(FACT)], [NAME, broken]);
    expect(size).to.equal(0);
    expect(refused).to.have.length(1);
    const node = nodeFact("node-a");
    const { view } = viewAfter("node-a", [NAME, broken], [factName(node), encodeFact(node)]);
    expect(view.snapshot().nodes.get("node-a")?.fact).to.deep.equal(node);
  });
});

import { expect } from "chai";
import { PacedView } from "../../../../cluster/view/paced-view.ts";
import { FactView } from "../../../../facts/view.ts";
import { sampleTask, taskFact } from "../../../support/cluster/facts.ts";
import { fakeClock } from "../../../support/fake-clock.ts";

/** Returns the delta sizes that a subscriber receives for a burst of tasks. */
async function deltasOf(tasks: number, readerMs: number): Promise<number[]> {
  const [clock, view] = [fakeClock(), new FactView()];
  const sizes: number[] = [];
  view.subscribe((delta) => {
    sizes.push(delta.workloads.added.length);
    clock.spend(readerMs);
  });
  const paced = new PacedView(view, clock, () => {});
  for (let id = 0; id < tasks; id++)
    paced.enqueue([{ type: "put", fact: taskFact("n1", sampleTask({ id: `t${id}` })) }]);
  await clock.advance(250);
  expect(clock.pending()).to.equal(0);
  return sizes;
}

describe("PacedView", () => {
  it("delivers updates individually to fast subscribers", async () => {
    expect(await deltasOf(3, 1)).to.deep.equal([1, 1, 1]);
  });

  it("delivers bounded batches to slow subscribers within 250 ms", async () => {
    expect(await deltasOf(1200, 900)).to.deep.equal([1, 500, 500, 199]);
  });
});

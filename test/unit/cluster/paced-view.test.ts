import { expect } from "chai";
import { PacedView } from "../../../cluster/paced-view.ts";
import { FactView } from "../../../facts/view.ts";
import { sampleTask, taskFact } from "../../support/facts.ts";
import { fakeClock } from "../../support/fake-clock.ts";

/** Sizes of the deltas that a reader gets for so many tasks in a row. */
async function deltasOf(tasks: number, readerMs: number): Promise<number[]> {
  const [clock, view] = [fakeClock(), new FactView()];
  const sizes: number[] = [];
  view.subscribe((delta) => {
    sizes.push(delta.tasks.added.length);
    clock.spend(readerMs);
  });
  const paced = new PacedView(view, clock, () => {});
  for (let id = 0; id < tasks; id++) paced.take([{ type: "put", fact: taskFact("n1", sampleTask({ id: `t${id}` })) }]);
  await clock.advance(250);
  expect(clock.pending()).to.equal(0);
  return sizes;
}

describe("news of other nodes", () => {
  it("are shown one by one to readers that are quick", async () => {
    expect(await deltasOf(3, 1)).to.deep.equal([1, 1, 1]);
  });

  it("are shown in bounded batches to slow ones, the last within a quarter of a second", async () => {
    expect(await deltasOf(1200, 900)).to.deep.equal([1, 500, 500, 199]);
  });
});

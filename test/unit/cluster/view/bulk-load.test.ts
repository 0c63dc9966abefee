import { expect } from "chai";
import { releaseAfterLoads } from "../../../../agent/memory/release.ts";
import { BulkLoad } from "../../../../cluster/view/bulk-load.ts";
import { FactView } from "../../../../facts/view.ts";
import { sampleTask, taskFact } from "../../../support/cluster/facts.ts";
import { fakeClock } from "../../../support/fake-clock.ts";

function addTasks(view: FactView, count: number, owner = "n1"): void {
  const first = view.snapshot().inventory.registrations.size;
  const tasks = Array.from({ length: count }, (_, index) => sampleTask({ id: `t${first + index}` }));
  view.apply(tasks.map((task) => ({ type: "put", fact: taskFact(owner, task) })));
}

describe("a bulk load", () => {
  it("lasts while changes keep arriving in bulk, and then leaves no timer", async () => {
    const [clock, view, ends] = [fakeClock(), new FactView(), [] as number[]];
    const load = new BulkLoad(view, clock, (changes) => ends.push(changes));
    for (let step = 0; step < 10; step++) {
      addTasks(view, 250);
      await clock.advance(300);
      expect(load.isActive).to.equal(step > 0);
    }
    await clock.advance(2000);
    expect([load.isActive, ends, clock.pending()]).to.deep.equal([false, [2500], 0]);
  });

  it("is not started by steady churn", async () => {
    const [clock, view] = [fakeClock(), new FactView()];
    const load = new BulkLoad(view, clock);
    for (let step = 0; step < 20; step++) {
      addTasks(view, 100);
      expect(load.isActive).to.equal(false);
      await clock.advance(500);
    }
  });

  it("releases memory after a restored view and after a removal, at most once in five minutes", async () => {
    const [clock, view] = [fakeClock(), new FactView()];
    let releases = 0;
    addTasks(view, 5000);
    const stop = releaseAfterLoads(view, clock, () => releases++);
    await clock.advance(10_000);
    expect(releases).to.equal(1);
    view.apply([{ type: "owner", owner: "n1", liveness: "forgotten" }]);
    await clock.advance(200_000);
    expect(releases).to.equal(1);
    await clock.advance(100_000);
    expect(releases).to.equal(2);
    addTasks(view, 600);
    await clock.advance(590_000);
    // Only the periodic release is pending.
    expect([releases, clock.pending()]).to.deep.equal([2, 1]);
    stop();
    expect(clock.pending()).to.equal(0);
  });
});

import { expect } from "chai";
import { FindingTracker } from "../../../../agent/health/journal.ts";
import { fakeClock } from "../../../support/fake-clock.ts";

describe("the finding tracker", () => {
  it("limits the list, but not the findings that decide the state of objects", async () => {
    const clock = fakeClock();
    let count = 30;
    const find = () => Array.from({ length: count }, (_, index) => ({ object: `t${index}`, cause: "", remedy: "" }));
    const tracker = new FindingTracker(() => ({}), clock, [{ kind: "broken", severity: "degraded", find }]);
    expect([tracker.findings().length, tracker.all().length]).to.deep.equal([20, 30]);
    count = 25;
    await clock.advance(1000);
    expect(tracker.all())
      .to.have.length(25)
      .and.deep.include.members([...tracker.findings()]);
  });
});

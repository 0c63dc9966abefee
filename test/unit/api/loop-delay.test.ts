import { expect } from "chai";
import { loopDelays, watchLoop } from "../../../api/loop-delay.ts";
import { fakeClock } from "../../support/fake-clock.ts";

describe("the delay of the event loop", () => {
  it("is what something held the loop beyond the time that was due", async () => {
    const clock = fakeClock();
    const delays = loopDelays();
    const stop = watchLoop(clock, delays);
    await clock.advance(625);
    expect([delays.sum, delays.cumulative.at(-1)]).to.deep.equal([0, 5]);
    clock.spend(425);
    await clock.advance(0);
    expect(delays.sum).to.equal(0.3);
    stop();
    expect(clock.pending()).to.equal(0);
  });
});

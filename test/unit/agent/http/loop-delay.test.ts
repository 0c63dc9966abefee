import { expect } from "chai";
import { createLoopDelayHistogram, watchLoop } from "../../../../agent/http/loop-delay.ts";
import { fakeClock } from "../../../support/fake-clock.ts";

describe("event loop delay", () => {
  it("measures how late a timer fires", async () => {
    const clock = fakeClock();
    const delays = createLoopDelayHistogram();
    const stop = watchLoop(clock, delays);
    await clock.advance(2500);
    expect([delays.sum, delays.cumulative.at(-1)]).to.deep.equal([0, 5]);
    clock.spend(800);
    await clock.advance(0);
    expect(delays.sum).to.equal(0.3);
    stop();
    expect(clock.pending()).to.equal(0);
  });
});

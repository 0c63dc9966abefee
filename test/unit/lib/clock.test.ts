import { expect } from "chai";
import { systemClock } from "../../../lib/clock.ts";

describe("the system clock", () => {
  it("provides monotonic time and the system's wall time", () => {
    const before = systemClock.monotonic();
    expect(systemClock.monotonic()).to.be.at.least(before);
    expect(Math.abs(systemClock.now() - Date.now())).to.be.below(60_000);
  });

  it("runs a scheduled action once", async () => {
    let runs = 0;
    await new Promise<void>((resolve) => {
      systemClock.schedule(1, () => {
        runs += 1;
        resolve();
      });
    });
    // Timers fire in order, so a repeating timer would run again before this one.
    await new Promise((resolve) => setTimeout(resolve, 20));
    expect(runs).to.equal(1);
  });

  it("does not run a canceled action and tolerates a second cancellation", async () => {
    let ran = false;
    const cancel = systemClock.schedule(1, () => {
      ran = true;
    });
    cancel();
    cancel();
    await new Promise<void>((resolve) => systemClock.schedule(20, resolve));
    expect(ran).to.equal(false);
  });
});

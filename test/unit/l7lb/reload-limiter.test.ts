import { expect } from "chai";
import { ReloadLimiter } from "../../../l7lb/reload-limiter.ts";
import { fakeClock } from "../../support/fake-clock.ts";

describe("the reload rate limit", () => {
  it("allows a short burst, then one reload every five seconds", async () => {
    const clock = fakeClock();
    const pace = new ReloadLimiter(clock);
    const times: number[] = [];
    for (let count = 0; count < 7; count++) {
      while (pace.wait() > 0) await clock.advance(pace.wait());
      pace.take();
      times.push(clock.monotonic());
    }
    expect(times).to.deep.equal([0, 300, 600, 900, 5000, 10_000, 15_000]);
  });

  it("restores the burst allowance after an idle period", async () => {
    const clock = fakeClock();
    const pace = new ReloadLimiter(clock);
    for (let count = 0; count < 4; count++) pace.take();
    await clock.advance(60_000);
    for (let count = 0; count < 4; count++) {
      await clock.advance(300);
      expect(pace.wait()).to.equal(0);
      pace.take();
    }
    expect(pace.wait()).to.be.greaterThan(3000);
  });
});

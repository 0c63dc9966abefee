import { expect } from "chai";
import { createPendingValue } from "../../../cnm-driver/ready.ts";
import { NetError } from "../../../lib/error.ts";
import { fakeClock } from "../../support/fake-clock.ts";

describe("a deferred value", () => {
  it("wakes all waiters and gives later callers the latest value immediately", async () => {
    const clock = fakeClock();
    const ready = createPendingValue<string>(clock, "the overlays", 5000);
    const waiting = [ready.wait(), ready.wait()];
    await clock.advance(4999);
    ready.set("first");
    expect(await Promise.all(waiting)).to.deep.equal(["first", "first"]);
    ready.set("second");
    expect(await ready.wait()).to.equal("second");
    expect(ready.current()).to.equal("second");
    expect(clock.pending(), "limits that still run").to.equal(0);
  });

  it("times out with an error that identifies the value", async () => {
    const clock = fakeClock();
    const ready = createPendingValue<string>(clock, "the overlays", 5000);
    const waiting = ready.wait().catch((error: unknown) => error);
    await clock.advance(5000);
    const error = await waiting;
    expect(error).to.be.instanceOf(NetError);
    expect(String(error)).to.include("cannot load the overlays: timed out after 5000 ms; run `dcos-net status`");
    ready.set("late");
    expect(await ready.wait()).to.equal("late");
  });
});

import { expect } from "chai";
import { MAX_OPENING_WAIT_MS, OpeningWait } from "../../../../diagnosis/agent/opening-wait.ts";

describe("the firewall check", () => {
  it("waits for each of the agent's own openings, but not indefinitely", () => {
    const wait = new OpeningWait();
    const limit = MAX_OPENING_WAIT_MS;
    expect([0, limit - 1, limit].map((now) => wait.postpones(true, now))).to.deep.equal([true, true, false]);
    expect([false, true].map((isOpening) => wait.postpones(isOpening, 2 * limit))).to.deep.equal([false, true]);
  });
});

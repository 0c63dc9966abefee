import { expect } from "chai";
import { InitialSync } from "../../../cluster/initial-sync.ts";
import { fakeClock } from "../../support/fake-clock.ts";

const ALONE = { hasCaughtUp: false, isCatchingUp: false, hasHeard: false, expectsOthers: false };

describe("the initial sync", () => {
  const settledIn = async (seconds: number, signs: typeof ALONE) => {
    const clock = fakeClock();
    const settling = new InitialSync(clock);
    await clock.advance(seconds * 1000);
    return settling.update(signs);
  };

  it("completes as soon as a peer has the same content", async () => {
    expect(await settledIn(0, { ...ALONE, hasCaughtUp: true })).to.equal(true);
  });

  it("uses the shortest timeout if no peers are known", async () => {
    expect(await settledIn(2.9, ALONE)).to.equal(false);
    expect(await settledIn(3, ALONE)).to.equal(true);
  });

  it("waits longer if peers are expected", async () => {
    expect(await settledIn(14.9, { ...ALONE, expectsOthers: true })).to.equal(false);
    expect(await settledIn(15, { ...ALONE, expectsOthers: true })).to.equal(true);
  });

  it("waits longest if peers respond but the content never matches", async () => {
    const heard = { ...ALONE, hasHeard: true, expectsOthers: true };
    expect(await settledIn(29.9, heard)).to.equal(false);
    expect(await settledIn(30, heard)).to.equal(true);
  });

  it("does not time out while a backlog is arriving", async () => {
    expect(await settledIn(300, { ...ALONE, hasHeard: true, isCatchingUp: true })).to.equal(false);
  });

  it("stays complete", () => {
    const settling = new InitialSync(fakeClock());
    settling.update({ ...ALONE, hasCaughtUp: true });
    expect(settling.update(ALONE)).to.equal(true);
    expect(settling.isSettled).to.equal(true);
  });
});

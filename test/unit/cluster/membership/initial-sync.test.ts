import { expect } from "chai";
import { InitialSync } from "../../../../cluster/membership/initial-sync.ts";
import { fakeClock } from "../../../support/fake-clock.ts";

const NO_CONTACT = {
  hasCaughtUp: false,
  isCatchingUp: false,
  isLoading: false,
  hasHadContact: false,
  expectsOthers: false,
};

describe("the initial sync", () => {
  const settledIn = async (seconds: number, signs: typeof NO_CONTACT) => {
    const clock = fakeClock();
    const settling = new InitialSync(clock);
    for (let poll = 0; poll < Math.round(seconds * 10); poll++) {
      settling.update(signs);
      await clock.advance(100);
    }
    return settling.update(signs);
  };

  it("completes as soon as a peer has the same content", async () => {
    expect(await settledIn(0, { ...NO_CONTACT, hasCaughtUp: true })).to.equal(true);
  });

  it("uses the shortest timeout if no peers are known", async () => {
    expect(await settledIn(2.9, NO_CONTACT)).to.equal(false);
    expect(await settledIn(3, NO_CONTACT)).to.equal(true);
  });

  it("waits longer if peers are expected", async () => {
    expect(await settledIn(14.9, { ...NO_CONTACT, expectsOthers: true })).to.equal(false);
    expect(await settledIn(15, { ...NO_CONTACT, expectsOthers: true })).to.equal(true);
  });

  it("waits longest if peers respond but the content never matches", async () => {
    const contacted = { ...NO_CONTACT, hasHadContact: true, expectsOthers: true };
    expect(await settledIn(29.9, contacted)).to.equal(false);
    expect(await settledIn(30, contacted)).to.equal(true);
  });

  it("does not time out while a backlog is arriving", async () => {
    expect(await settledIn(300, { ...NO_CONTACT, hasHadContact: true, isCatchingUp: true })).to.equal(false);
  });

  it("does not time out while the node looks for another source of the missing logs", async () => {
    expect(await settledIn(60, { ...NO_CONTACT, hasHadContact: true, isLoading: true })).to.equal(false);
  });

  it("does not time out during a pause in a long transfer", async () => {
    const clock = fakeClock();
    const sync = new InitialSync(clock);
    const runFor = async (seconds: number, isCatchingUp: boolean) => {
      for (let second = 0; second < seconds; second++) {
        await clock.advance(1000);
        sync.update({ ...NO_CONTACT, hasHadContact: true, isCatchingUp });
      }
      return sync.isSettled;
    };
    const results = [await runFor(60, true), await runFor(29, false), await runFor(60, true), await runFor(1, false)];
    expect(results).to.deep.equal([false, false, false, true]);
  });

  it("does not count the time for which the process was stalled", async () => {
    const clock = fakeClock();
    const settling = new InitialSync(clock);
    await clock.advance(60_000);
    expect(settling.update({ ...NO_CONTACT, hasHadContact: true, expectsOthers: true })).to.equal(false);
  });

  it("stays complete", () => {
    const settling = new InitialSync(fakeClock());
    settling.update({ ...NO_CONTACT, hasCaughtUp: true });
    expect(settling.update(NO_CONTACT)).to.equal(true);
    expect(settling.isSettled).to.equal(true);
  });
});

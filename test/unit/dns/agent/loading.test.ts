import { expect } from "chai";
import { watchRecordLag, watchRecordLoading } from "../../../../dns/agent/loading.ts";

describe("the loading of DNS records", () => {
  function start(missing: string) {
    const state = { isSettled: true, hasReadTasks: true, view: true, features: true, now: 0, [missing]: false };
    const isLoading = watchRecordLoading({
      source: state,
      isViewComplete: () => state.view,
      hasFeatureNames: () => state.features,
      clock: { monotonic: () => state.now },
    });
    return { state, isLoading };
  }

  for (const missing of ["isSettled", "hasReadTasks", "view", "features"]) {
    it(`waits for ${missing}, and never starts again`, () => {
      const { state, isLoading } = start(missing);
      const results = [false, true, false].map((value) => Object.assign(state, { [missing]: value }) && isLoading());
      expect(results).to.deep.equal([true, false, false]);
    });

    it(`waits longer than 30 s only for the initial sync: ${missing}`, () => {
      const { state, isLoading } = start(missing);
      state.now = 30_000;
      expect(isLoading()).to.equal(missing === "isSettled");
    });
  }
});

describe("the lag of DNS records", () => {
  it("counts the seconds of each backlog", () => {
    const state = { isBehind: false, now: 0 };
    const readLag = watchRecordLag(() => state.isBehind, { monotonic: () => state.now });
    const lags = [false, true, true, true, false, true].map((isBehind) => {
      Object.assign(state, { isBehind, now: state.now + 1500 });
      return readLag();
    });
    expect(lags).to.deep.equal([0, 0, 1, 3, 0, 0]);
  });
});

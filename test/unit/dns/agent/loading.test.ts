import { expect } from "chai";
import { watchRecordLoading } from "../../../../dns/agent/loading.ts";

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

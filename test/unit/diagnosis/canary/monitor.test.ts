import { expect } from "chai";
import { CanaryMonitor, type Check } from "../../../../diagnosis/canary/monitor.ts";
import type { Explanation } from "../../../../diagnosis/evidence/model.ts";
import { fakeClock } from "../../../support/fake-clock.ts";

const RULE: Explanation = { kind: "rule", cause: "a rule drops the request", notes: [] };

function setUp(overrides: Partial<Check> = {}) {
  const clock = fakeClock();
  const monitor = new CanaryMonitor(clock);
  const path = { isBroken: true, captures: 0, explanation: RULE };
  const check: Check = {
    kind: "peer",
    name: "containers on n2",
    attempt: async () => (path.isBroken ? "no response" : undefined),
    async capture() {
      path.captures += 1;
      return path.explanation;
    },
    ...overrides,
  };
  const runFor = async (ms: number) => {
    void monitor.run(check);
    for (let elapsed = 0; elapsed < ms; elapsed += 100) {
      await new Promise(setImmediate);
      await clock.advance(100);
    }
  };
  const state = () => monitor.report().find(({ kind }) => kind === "peer");
  return { clock, monitor, path, runFor, state };
}

describe("the canary's monitor", () => {
  it("ignores a failure that ends within four seconds", async () => {
    const { monitor, path, runFor, state } = setUp();
    await runFor(3500);
    expect(monitor.failures()).to.deep.equal([]);
    path.isBroken = false;
    await runFor(2000);
    expect([state()?.state, path.captures]).to.deep.equal(["verified", 0]);
  });

  it("reports a lasting failure with its cause, limits the captures, and recovers", async () => {
    const { monitor, path, runFor, state } = setUp();
    for (let round = 0; round < 5; round++) await runFor(6000);
    expect(monitor.failures().map(({ explanation }) => explanation)).to.deep.equal([RULE]);
    expect([state()?.state, path.captures]).to.deep.equal(["failing", 1]);
    path.isBroken = false;
    await runFor(100);
    expect([state()?.state, monitor.failures()]).to.deep.equal(["verified", []]);
  });

  it("withdraws a discarded failure at once, and confirms it anew if it lasts", async () => {
    const { monitor, runFor } = setUp({ node: "n2" });
    await runFor(6000);
    monitor.discard(({ node }) => node === "n3");
    expect(monitor.failures()).to.have.length(1);
    monitor.discard(({ node }) => node === "n2");
    await runFor(3500);
    expect(monitor.failures()).to.deep.equal([]);
    await runFor(2500);
    expect(monitor.failures()).to.have.length(1);
  });

  it("reports the symptom if the capture fails", async () => {
    const { monitor, runFor } = setUp({ capture: () => Promise.reject(new Error("busy")) });
    await runFor(6000);
    expect(monitor.failures()[0]).to.include({ symptom: "no response", explanation: undefined });
  });

  it("treats an excused failure and a local error as not checked", async () => {
    const cases = [{ findExcuse: async () => "reason" }, { attempt: () => Promise.reject(new Error("reason")) }];
    for (const { runFor, state } of cases.map(setUp)) {
      await runFor(6000);
      expect(state()).to.deep.equal({ kind: "peer", state: "not-checked", detail: "reason" });
    }
  });

  it("reports an optional target only after a response or with a proven fault", async () => {
    const provesFault = ({ kind }: Explanation) => kind === "rule";
    const [silent, blocked] = [setUp({ provesFault }), setUp({ provesFault })];
    silent.path.explanation = { kind: "last-seen", cause: "the request left the bridge", notes: [] };
    for (const { runFor } of [silent, blocked]) await runFor(6000);
    expect([silent.state()?.state, blocked.state()?.state]).to.deep.equal(["not-checked", "failing"]);
    for (const isBroken of [false, true]) {
      silent.path.isBroken = isBroken;
      await silent.runFor(6000);
    }
    expect(silent.state()?.state).to.equal("failing");
  });

  it("discards a running check when its kind is skipped", async () => {
    const { clock, monitor, runFor, state } = setUp();
    await runFor(3000);
    monitor.skip("peer", "no peer");
    await clock.advance(5000);
    expect([state()?.detail, monitor.suspects("peer")]).to.deep.equal(["no peer", []]);
  });

  it("does not present an old success as verified", async () => {
    const { clock, path, runFor, state } = setUp();
    path.isBroken = false;
    await runFor(100);
    await clock.advance(31_000);
    expect(state()).to.include({ state: "not-checked", detail: "no recent result" }).and.have.property("verifiedAt");
  });
});

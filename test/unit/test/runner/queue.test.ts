import { setImmediate } from "node:timers/promises";
import { expect } from "chai";
import { longestFirst, runQueue } from "../../../runner/queue.ts";
import { makeJob } from "./fixture.ts";

const JOBS = [makeJob("a", { cpuBound: true }), ...[..."bcdefg"].map((name) => makeJob(name))];

/** Starts a queue on two cores whose jobs finish on demand. */
function startQueue(jobs = JOBS) {
  const controller = new AbortController();
  const state = { started: "", isDone: false };
  const resolvers = new Map<string, () => void>();
  void runQueue(jobs, 2, controller.signal, ({ name }) => {
    state.started += name;
    return new Promise((resolve) => resolvers.set(name, resolve));
  }).then(() => {
    state.isDone = true;
  });
  const finish = async (names: string): Promise<typeof state> => {
    for (const name of names) {
      resolvers.get(name)?.();
      await setImmediate();
    }
    return state;
  };
  return { controller, state, finish };
}

describe("the test job queue", () => {
  it("orders unmeasured jobs first, then the longest", () => {
    expect(longestFirst(JOBS.slice(0, 3), { a: 1, b: 9 }).map(({ name }) => name)).to.deep.equal(["c", "b", "a"]);
  });

  it("orders exclusive jobs last", () => {
    const jobs = [makeJob("a", { exclusive: true }), makeJob("b")];
    expect(longestFirst(jobs, { b: 1 }).map(({ name }) => name)).to.deep.equal(["b", "a"]);
  });

  it("starts each job once, as cores become free", async () => {
    const { state, finish } = startQueue();
    expect(state.started).to.equal("abc");
    expect(await finish("b")).to.include({ started: "abcd" });
    expect(await finish("a")).to.include({ started: "abcdef" });
    expect(await finish("cdefg")).to.deep.equal({ started: "abcdefg", isDone: true });
  });

  it("runs an exclusive job alone", async () => {
    const { state, finish } = startQueue([makeJob("a"), makeJob("b", { exclusive: true }), makeJob("c")]);
    expect(state.started).to.equal("a");
    expect(await finish("a")).to.include({ started: "ab" });
    expect(await finish("b")).to.include({ started: "abc" });
  });

  it("waits for running jobs after an abort and starts no others", async () => {
    const { controller, finish } = startQueue();
    controller.abort();
    expect(await finish("ab")).to.deep.equal({ started: "abc", isDone: false });
    expect(await finish("c")).to.deep.equal({ started: "abc", isDone: true });
  });
});

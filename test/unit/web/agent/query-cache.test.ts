import { expect } from "chai";
import { type Query, QueryCache } from "../../../../web/agent/query-cache.ts";
import { fakeClock } from "../../../support/fake-clock.ts";

describe("the web UI's cache of slow queries", () => {
  function setUp(pauseMs = 0) {
    const clock = fakeClock();
    const runs: PromiseWithResolvers<string>[] = [];
    const run = (): Promise<string> => {
      const pending = Promise.withResolvers<string>();
      runs.push(pending);
      return pending.promise;
    };
    const query: Query<string> = { key: "nodes", run, pauseMs: () => pauseMs };
    return { clock, runs, query, cache: new QueryCache(clock) };
  }

  it("stops waiting for a slow first run, and never waits or starts another while it runs", async () => {
    const { clock, runs, query, cache } = setUp();
    const first = cache.read(query);
    await clock.advance(250);
    expect([await first, await cache.read(query), runs.length]).to.deep.equal([{}, {}, 1]);
    runs[0]?.resolve("late");
    await clock.advance(0);
    expect(await cache.read(query)).to.deep.equal({ value: "late" });
  });

  it("runs again after the query's pause, and replaces the value with an error", async () => {
    const { clock, runs, query, cache } = setUp(5000);
    const first = cache.read(query);
    runs[0]?.resolve("one");
    expect(await first).to.deep.equal({ value: "one" });
    await clock.advance(4999);
    await cache.read(query);
    expect(runs.length).to.equal(1);
    await clock.advance(1);
    expect(await cache.read(query)).to.deep.equal({ value: "one" });
    runs[1]?.reject(new Error("no route"));
    await clock.advance(0);
    expect(await cache.read(query)).to.deep.equal({ error: "no route" });
  });

  it("keeps at most 64 results, and none once the views have closed", async () => {
    const { clock, cache } = setUp();
    for (let index = 0; index < 100; index++)
      await cache.read({ key: `${index}`, run: async () => index, pauseMs: () => 0 });
    expect(clock.pending()).to.equal(64);
    await clock.advance(15_000);
    expect(clock.pending()).to.equal(0);
    expect(await cache.read({ key: "99", run: async () => "new", pauseMs: () => 0 })).to.deep.equal({ value: "new" });
  });
});

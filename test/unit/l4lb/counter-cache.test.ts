import { expect } from "chai";
import { CounterCache } from "../../../l4lb/counter-cache.ts";
import type { ServiceCounters } from "../../../l4lb/dataplane.ts";
import { parseIp } from "../../../lib/address.ts";
import { fakeClock } from "../../support/fake-clock.ts";

const COUNTERS: ServiceCounters[] = [{ key: { protocol: "tcp", ip: parseIp("11.0.0.1"), port: 80 }, backends: [] }];

function open(durationMs: number) {
  const clock = fakeClock();
  const state = { reads: 0, isBroken: false, warnings: 0 };
  const counters = async () => {
    state.reads++;
    await new Promise<void>((resolve) => clock.schedule(durationMs, resolve));
    if (state.isBroken) throw new Error("no");
    return COUNTERS;
  };
  const log = { debug() {}, info() {}, warn: () => void state.warnings++, error() {} };
  return { clock, state, cache: new CounterCache({ counters }, clock, log) };
}

describe("the cache of virtual IP counters", () => {
  it("lets a scrape wait for a quick read", async () => {
    const { clock, cache } = open(10);
    const result = cache.refresh().then(() => cache.counters());
    await clock.advance(10);
    expect(await result).to.equal(COUNTERS);
  });

  it("does not let a scrape wait for a slow read, and pauses in proportion to its duration", async () => {
    const { clock, state, cache } = open(1000);
    const result = cache.refresh().then(() => cache.counters());
    await clock.advance(20);
    expect(await result).to.deep.equal([]);
    await clock.advance(48_000);
    expect([cache.counters(), state.reads]).to.deep.equal([COUNTERS, 1]);
    await clock.advance(3000);
    expect([cache.counters(), cache.counters(), state.reads]).to.deep.equal([COUNTERS, COUNTERS, 2]);
  });

  it("reads only on demand, and reports neither old counters nor those from before a failure", async () => {
    const { clock, state, cache } = open(10);
    cache.counters();
    await clock.advance(600_000);
    expect([state.reads, cache.counters()]).to.deep.equal([1, []]);
    await clock.advance(6000);
    state.isBroken = true;
    expect(cache.counters()).to.equal(COUNTERS);
    await clock.advance(10);
    expect([cache.counters(), state.warnings]).to.deep.equal([[], 1]);
  });
});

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
    const result = cache.refresh(cache.counters().length === 0).then(() => cache.counters());
    await clock.advance(10);
    expect(await result).to.equal(COUNTERS);
  });

  it("lets every first scrape wait for a slow read, but not later scrapes", async () => {
    const { clock, state, cache } = open(3000);
    const scrape = () => cache.refresh(cache.counters().length === 0).then(() => cache.counters());
    const first = Promise.all([scrape(), scrape()]);
    await clock.advance(61_000);
    expect([await first, state.reads]).to.deep.equal([[COUNTERS, COUNTERS], 1]);
    const later = scrape();
    await clock.advance(20);
    expect([await later, state.reads]).to.deep.equal([COUNTERS, 2]);
  });

  it("ends the wait before a scrape times out", async () => {
    const { clock, cache } = open(60_000);
    const result = cache.refresh(cache.counters().length === 0).then(() => cache.counters());
    await clock.advance(8000);
    expect(await result).to.deep.equal([]);
  });

  it("pauses in proportion to the duration of a read", async () => {
    const { clock, state, cache } = open(1000);
    cache.counters();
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

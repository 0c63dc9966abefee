import { expect } from "chai";
import * as fc from "fast-check";
import { type ReconcilerOptions, startController } from "../../../../lib/scheduling/controller.ts";
import { fakeClock } from "../../../support/fake-clock.ts";

/** Starts a loop on a fake clock and records the start time of each pass. */
function loopUnderTest(options: Partial<ReconcilerOptions> = {}) {
  const clock = fakeClock();
  const starts: number[] = [];
  const waits: number[] = [];
  const loop = startController(clock, {
    name: "unit",
    random: () => 0,
    minGapMs: 100,
    pace: 30_000,
    backoff: { first: 1_000, max: 5_000 },
    ...options,
    onFailure: (_, retryMs) => waits.push(retryMs),
    run: (timing) => {
      starts.push(clock.monotonic());
      return options.run?.(timing);
    },
  });
  return { clock, loop, starts, waits };
}

function failing(): never {
  throw new Error("refused");
}

describe("a reconciler", () => {
  it("starts the first pass without a request", async () => {
    const { clock, starts } = loopUnderTest();
    await clock.advance(0);
    expect(starts).to.deep.equal([0]);
  });

  it("coalesces requests into one pass", async () => {
    const { clock, loop, starts } = loopUnderTest();
    await clock.advance(1_000);
    for (let count = 0; count < 50; count++) loop.request();
    await clock.advance(1_000);
    expect(starts).to.deep.equal([0, 1_000]);
  });

  it("enforces the minimum interval under frequent requests", async () => {
    const { clock, loop, starts } = loopUnderTest();
    for (let step = 0; step < 100; step++) {
      loop.request();
      await clock.advance(10);
    }
    expect(starts).to.deep.equal([0, 100, 200, 300, 400, 500, 600, 700, 800, 900, 1_000].slice(0, starts.length));
    expect(starts.length).to.be.within(10, 11);
  });

  it("skips the minimum interval for an urgent request", async () => {
    const { clock, loop, starts } = loopUnderTest();
    await clock.advance(10);
    loop.request();
    loop.requestUrgently();
    await clock.advance(1_000);
    expect(starts).to.deep.equal([0, 10]);
  });

  it("runs a pass after the maximum idle interval", async () => {
    const { clock, starts } = loopUnderTest();
    await clock.advance(61_000);
    expect(starts).to.deep.equal([0, 30_000, 60_000]);
  });

  it("runs another pass, without overlap, for a request made during a pass", async () => {
    let finish = () => {};
    let running = 0;
    const run = () => {
      running += 1;
      expect(running).to.equal(1);
      return new Promise<void>((resolve) => {
        finish = () => {
          running -= 1;
          resolve();
        };
      });
    };
    const { clock, loop, starts } = loopUnderTest({ run });
    await clock.advance(0);
    loop.request();
    await clock.advance(500);
    expect(starts).to.deep.equal([0]);
    finish();
    await clock.advance(0);
    expect(starts).to.deep.equal([0, 500]);
  });

  it("does not overlap passes if a pass synchronously requests another", async () => {
    let [running, max] = [0, 0];
    const { clock, loop } = loopUnderTest({
      run() {
        loop.request();
        max = Math.max(max, ++running);
        const { promise, resolve } = Promise.withResolvers<void>();
        clock.schedule(250, resolve);
        return promise.then(() => void running--);
      },
    });
    await clock.advance(1_000);
    expect(max).to.equal(1);
  });

  it("backs off up to the limit and resets the backoff after a success", async () => {
    let broken = true;
    const { clock, loop, starts, waits } = loopUnderTest({ run: () => (broken ? failing() : undefined) });
    await clock.advance(6_000);
    expect(waits).to.deep.equal([500, 1_000, 2_000, 2_500, 2_500]);
    expect(starts).to.deep.equal([0, 500, 1_500, 3_500, 6_000]);
    broken = false;
    await clock.advance(2_500);
    expect(loop.status().failuresInARow).to.equal(0);
    loop.request();
    await clock.advance(100);
    expect(starts.at(-1)).to.equal(8_600);
  });

  it("does not shorten the retry delay for requests", async () => {
    const { clock, loop, starts } = loopUnderTest({ run: failing });
    await clock.advance(0);
    for (let step = 0; step < 4; step++) {
      loop.request();
      await clock.advance(100);
    }
    expect(starts).to.deep.equal([0]);
    await clock.advance(100);
    expect(starts).to.deep.equal([0, 500]);
  });

  it("treats a rejected promise as a failure", async () => {
    const { clock, loop, waits } = loopUnderTest({ run: () => Promise.reject(new Error("refused")) });
    await clock.advance(0);
    expect(waits).to.have.length(1);
    expect(loop.status()).to.include({
      runs: 1,
      failures: 1,
      failuresInARow: 1,
      lastSuccess: undefined,
      running: false,
    });
  });

  it("ignores requests after stop", async () => {
    const { clock, loop, starts } = loopUnderTest();
    await clock.advance(0);
    loop.request();
    await loop.stop();
    loop.request();
    await clock.advance(100_000);
    expect(starts).to.deep.equal([0]);
    expect(clock.pending()).to.equal(0);
  });

  it("waits for the running pass when stopping", async () => {
    let finish = () => {};
    const { clock, loop } = loopUnderTest({ run: () => new Promise<void>((resolve) => (finish = resolve)) });
    await clock.advance(0);
    let stopped = false;
    const stopping = loop.stop().then(() => {
      stopped = true;
    });
    await clock.advance(1_000);
    expect(stopped).to.equal(false);
    finish();
    await stopping;
    expect(loop.status().running).to.equal(false);
  });

  it("reports the time of the last success and the duration of the last pass", async () => {
    let finish = () => {};
    const { clock, loop } = loopUnderTest({ run: () => new Promise<void>((resolve) => (finish = resolve)) });
    await clock.advance(0);
    await clock.advance(40);
    clock.setWallClock(5_000);
    finish();
    await clock.advance(0);
    expect(loop.status()).to.include({ lastSuccess: 5_000, lastDurationMs: 40, runs: 1 });
  });

  it("meets its guarantees for any pattern of requests, failures and durations", async () => {
    const event = fc.record({
      wait: fc.integer({ min: 0, max: 400 }),
      request: fc.boolean(),
      fails: fc.boolean(),
    });
    await fc.assert(
      fc.property(
        fc.array(event, { maxLength: 40 }),
        fc.double({ min: 0, max: 0.999, noNaN: true }),
        async (events, seed) => {
          let fails = false;
          const { clock, loop, starts, waits } = loopUnderTest({
            random: () => seed,
            pace: 2_000,
            run: () => (fails ? failing() : undefined),
          });
          for (const step of events) {
            fails = step.fails;
            if (step.request) loop.request();
            await clock.advance(step.wait);
          }
          for (const [index, start] of starts.entries()) {
            const gap = index === 0 ? 100 : start - (starts[index - 1] ?? 0);
            // Jitter produces fractional milliseconds, so allow for rounding errors.
            expect(gap).to.be.at.least(100 - 1e-6);
            expect(gap).to.be.at.most(5_000);
          }
          for (const wait of waits) expect(wait).to.be.within(100 - 1e-6, 5_000);
          fails = false;
          const requestedAt = clock.monotonic();
          loop.request();
          await clock.advance(5_000);
          expect(starts.some((start) => start >= requestedAt)).to.equal(true);
        },
      ),
      { numRuns: 60 },
    );
  });
});

import { expect } from "chai";
import * as fc from "fast-check";
import { Baseline } from "../../../../diagnosis/traffic/counters-baseline.ts";
import { READING_INTERVAL_MS } from "../../../../diagnosis/traffic/edge.ts";
import { COUNTER_TIMEOUT_MS, RESUMED_TIMEOUT_MS } from "../../../../diagnosis/traffic/table.ts";

/** Simulates one kernel counter that receives bursts of packets, and returns the number of reported packets. */
function report(bursts: readonly (readonly [pauseMs: number, packets: number])[]): number {
  const baseline = new Baseline();
  let counter = { packets: 0, expiresAt: 0 };
  let resumedAt = Number.NEGATIVE_INFINITY;
  let [now, readAt, reported] = [0, 0, 0];
  const readUntil = (end: number): void => {
    for (; readAt <= end; readAt += READING_INTERVAL_MS) {
      const sample = { key: "a", ...counter, bytes: 60 * counter.packets, readAt };
      const known = baseline.isAmbiguous(sample) && readAt < resumedAt + RESUMED_TIMEOUT_MS ? resumedAt : undefined;
      if (readAt < counter.expiresAt) reported += baseline.advance(sample, known)?.packets ?? 0;
      for (const each of baseline.samples.values()) baseline.forgetIfExpired(each, readAt);
    }
  };
  for (const [pauseMs, packets] of bursts) {
    now += pauseMs;
    readUntil(now);
    counter = {
      packets: packets + (now < counter.expiresAt ? counter.packets : 0),
      expiresAt: now + COUNTER_TIMEOUT_MS,
    };
    if (now >= resumedAt + RESUMED_TIMEOUT_MS) resumedAt = now;
  }
  readUntil(now + 2 * COUNTER_TIMEOUT_MS);
  expect(baseline.samples.size).to.equal(0);
  return reported;
}

describe("the baseline of traffic counters", () => {
  it("tells a counter that was refreshed just before its expiry from one that was recreated just after", () => {
    for (const pauseMs of [COUNTER_TIMEOUT_MS - 1000, COUNTER_TIMEOUT_MS + 1000]) {
      for (const later of [1, 3, 5]) {
        const bursts = [[5000, 3] as const, [pauseMs, later] as const];
        expect(report(bursts), `${pauseMs} ${later}`).to.equal(3 + later);
      }
    }
  });

  it("reports every packet once", async () => {
    const seconds = fc.oneof(fc.integer({ min: 0, max: 300 }), fc.integer({ min: 110, max: 130 }));
    // Odd pauses keep the packets away from the instant of expiry, which the clocks cannot resolve.
    const burst = fc.tuple(
      seconds.map((each) => 1000 * each + 137),
      fc.integer({ min: 1, max: 9 }),
    );
    await fc.assert(
      fc.property(fc.array(burst, { maxLength: 6 }), (bursts) => {
        expect(report(bursts)).to.equal(bursts.reduce((sum, [, packets]) => sum + packets, 0));
      }),
    );
  });

  it("ignores an element that a dump repeats", () => {
    const baseline = new Baseline();
    const sample = { key: "a", packets: 2, bytes: 100, readAt: 0, expiresAt: COUNTER_TIMEOUT_MS };
    expect([baseline.advance(sample), baseline.advance(sample)]).to.deep.equal([
      { key: "a", packets: 2, bytes: 100 },
      undefined,
    ]);
  });
});

import { expect } from "chai";
import fc from "fast-check";
import { Hedge } from "../../../../dns/forward/hedge.ts";

const DEADLINE = 1800;

/** Returns the request schedule when each upstream fails after a given delay or never responds. */
function schedule(
  candidates: readonly { hedgeDelayMs: number; failsAfter?: number }[],
): { at: number; upstream: number }[] {
  const hedge = new Hedge(
    candidates.map(({ hedgeDelayMs }, upstream) => ({ upstream, hedgeDelayMs })),
    0,
    DEADLINE,
  );
  const attempts: { at: number; upstream: number }[] = [];
  for (let now = 0; !hedge.isOver(now); now++) {
    for (const [upstream, { failsAfter }] of candidates.entries()) {
      const first = attempts.find((each) => each.upstream === upstream);
      if (first !== undefined && failsAfter !== undefined && first.at + failsAfter === now) hedge.lost(upstream, now);
    }
    for (let upstream = hedge.due(now); upstream !== undefined; upstream = hedge.due(now))
      attempts.push({ at: now, upstream });
    if (now > DEADLINE) throw new Error("it goes on beyond the deadline");
  }
  return attempts;
}

describe("hedged requests", () => {
  it("go to the next upstream after each delay, then retry all upstreams", () => {
    const attempts = schedule([{ hedgeDelayMs: 20 }, { hedgeDelayMs: 30 }, { hedgeDelayMs: 40 }]);
    expect(attempts.slice(0, 3)).to.deep.equal([
      { at: 0, upstream: 0 },
      { at: 20, upstream: 1 },
      { at: 50, upstream: 2 },
    ]);
    expect(attempts.length).to.equal(6);
    expect((attempts[3]?.at ?? 0) - 50).to.be.at.least(200);
  });

  it("advance immediately when an upstream fails", () => {
    const attempts = schedule([
      { hedgeDelayMs: 300, failsAfter: 3 },
      { hedgeDelayMs: 300, failsAfter: 2 },
      { hedgeDelayMs: 300 },
    ]);
    expect(attempts.slice(0, 3).map(({ at }) => at)).to.deep.equal([0, 3, 5]);
  });

  it("end immediately if all upstreams have failed or none exist", () => {
    expect(schedule([{ hedgeDelayMs: 300, failsAfter: 3 }])).to.deep.equal([{ at: 0, upstream: 0 }]);
    expect(schedule([])).to.deep.equal([]);
  });

  it("limit attempts, skip failed upstreams and wake when an attempt is due", () => {
    const candidate = fc.record({
      hedgeDelayMs: fc.integer({ min: 15, max: 400 }),
      failsAfter: fc.option(fc.integer({ min: 1, max: 300 }), { nil: undefined }),
    });
    const property = fc.property(fc.array(candidate, { maxLength: 8 }), (candidates) => {
      const attempts = schedule(
        candidates.map(({ hedgeDelayMs, failsAfter }) =>
          failsAfter === undefined ? { hedgeDelayMs } : { hedgeDelayMs, failsAfter },
        ),
      );
      expect(attempts.length).to.be.at.most(6);
      for (const upstream of candidates.keys()) {
        expect(attempts.filter((each) => each.upstream === upstream).length).to.be.at.most(3);
      }
      for (const [upstream, { failsAfter }] of candidates.entries()) {
        const times = attempts.filter((each) => each.upstream === upstream).map(({ at }) => at);
        const first = times[0] ?? 0;
        if (failsAfter !== undefined) expect(times.every((at) => at < first + failsAfter)).to.equal(true);
      }
    });
    fc.assert(property, { numRuns: 200 });
  });
});

import { expect } from "chai";
import fc from "fast-check";
import { Hedge } from "../../../../dns/forward/hedge.ts";

const DEADLINE = 1800;

/** Returns the request schedule when each upstream fails after a given delay or never responds. */
function schedule(candidates: readonly { patienceMs: number; failsAfter?: number }[]): { at: number; who: number }[] {
  const hedge = new Hedge(
    candidates.map(({ patienceMs }, upstream) => ({ upstream, patienceMs })),
    0,
    DEADLINE,
  );
  const asked: { at: number; who: number }[] = [];
  for (let now = 0; !hedge.isOver(now); now++) {
    for (const [who, { failsAfter }] of candidates.entries()) {
      const first = asked.find((each) => each.who === who);
      if (first !== undefined && failsAfter !== undefined && first.at + failsAfter === now) hedge.lost(who, now);
    }
    for (let who = hedge.due(now); who !== undefined; who = hedge.due(now)) asked.push({ at: now, who });
    if (now > DEADLINE) throw new Error("it goes on beyond the deadline");
  }
  return asked;
}

describe("hedged requests", () => {
  it("go to the next upstream after each delay, then retry all upstreams", () => {
    const asked = schedule([{ patienceMs: 20 }, { patienceMs: 30 }, { patienceMs: 40 }]);
    expect(asked.slice(0, 3)).to.deep.equal([
      { at: 0, who: 0 },
      { at: 20, who: 1 },
      { at: 50, who: 2 },
    ]);
    expect(asked.length).to.equal(6);
    expect((asked[3]?.at ?? 0) - 50).to.be.at.least(200);
  });

  it("advance immediately when an upstream fails", () => {
    const asked = schedule([
      { patienceMs: 300, failsAfter: 3 },
      { patienceMs: 300, failsAfter: 2 },
      { patienceMs: 300 },
    ]);
    expect(asked.slice(0, 3).map(({ at }) => at)).to.deep.equal([0, 3, 5]);
  });

  it("end immediately if all upstreams have failed or none exist", () => {
    expect(schedule([{ patienceMs: 300, failsAfter: 3 }])).to.deep.equal([{ at: 0, who: 0 }]);
    expect(schedule([])).to.deep.equal([]);
  });

  it("limit attempts, skip failed upstreams and wake when an attempt is due", () => {
    const candidate = fc.record({
      patienceMs: fc.integer({ min: 15, max: 400 }),
      failsAfter: fc.option(fc.integer({ min: 1, max: 300 }), { nil: undefined }),
    });
    const property = fc.property(fc.array(candidate, { maxLength: 8 }), (candidates) => {
      const asked = schedule(
        candidates.map(({ patienceMs, failsAfter }) =>
          failsAfter === undefined ? { patienceMs } : { patienceMs, failsAfter },
        ),
      );
      expect(asked.length).to.be.at.most(6);
      for (const who of candidates.keys()) {
        expect(asked.filter((each) => each.who === who).length).to.be.at.most(3);
      }
      for (const [who, { failsAfter }] of candidates.entries()) {
        const times = asked.filter((each) => each.who === who).map(({ at }) => at);
        const first = times[0] ?? 0;
        if (failsAfter !== undefined) expect(times.every((at) => at < first + failsAfter)).to.equal(true);
      }
    });
    fc.assert(property, { numRuns: 200 });
  });
});

import { expect } from "chai";
import * as fc from "fast-check";
import { buildSlots, slotCounts } from "../../../../l4lb/dataplanes/nftables-slots.ts";
import { compareBackends, MAX_WEIGHT, type Service } from "../../../../l4lb/service.ts";
import { parseIp } from "../../../../lib/address.ts";

const weight = fc.oneof(fc.constantFrom(0, 1, 1, 2, 3, MAX_WEIGHT), fc.integer({ min: 0, max: MAX_WEIGHT }));
const weights = fc.array(weight, { minLength: 1, maxLength: 40 }).filter((list) => list.some((each) => each > 0));

function hashed(list: readonly number[]): Service {
  const backends = list.map((each, index) => ({ ip: parseIp(`10.0.0.${index}`), port: 80, weight: each }));
  const key = { protocol: "tcp", ip: parseIp("11.0.0.1"), port: 80 } as const;
  return { ...key, scheduler: "mh", affinity: 0, backends: backends.sort(compareBackends) };
}

describe("nftables slots", () => {
  it("match small weights exactly, reduced by their greatest common divisor", () => {
    expect(slotCounts([1, 2, 3])).to.deep.equal([1, 2, 3]);
    expect(slotCounts([100, 200, 0])).to.deep.equal([1, 2, 0]);
    expect(slotCounts([MAX_WEIGHT])).to.deep.equal([1]);
    expect(slotCounts(new Array<number>(1000).fill(7)), "a thousand equal ones").to.deep.equal(
      new Array<number>(1000).fill(1),
    );
  });

  it("keep each share within 2.5%, except for the one-slot minimum", async () => {
    await fc.assert(
      fc.property(weights, (list) => {
        const counts = slotCounts(list);
        const size = counts.reduce((sum, count) => sum + count, 0);
        const total = list.reduce((sum, each) => sum + each, 0);
        const ones = counts.filter((count) => count === 1).length;
        for (const [index, each] of list.entries()) {
          const count = counts[index] ?? 0;
          expect(count === 0).to.equal(each === 0);
          if (count > 1) expect(count / size).to.be.closeTo(each / total, 0.025 + (2 * ones) / size);
        }
      }),
    );
  });

  it("hash clients to active backends in proportion to their weights", async () => {
    await fc.assert(
      fc.property(weights, (list) => {
        const slots = buildSlots(hashed(list));
        const counts = list.map((_, index) => slots?.backends.filter((each) => each === index).length ?? 0);
        const size = slots?.backends.length ?? 0;
        const total = list.reduce((sum, each) => sum + each, 0);
        expect(counts.reduce((sum, count) => sum + count, 0)).to.equal(size);
        for (const [index, each] of list.entries()) {
          expect(Math.abs((counts[index] ?? 0) - (size * each) / total)).to.be.at.most(list.length);
        }
      }),
      { numRuns: 50 },
    );
  });

  it("keep most hashed clients in place when a backend is removed", () => {
    const ten = new Array<number>(10).fill(1);
    const before = buildSlots(hashed(ten))?.backends ?? [];
    const after = buildSlots(hashed(ten.with(4, 0)))?.backends ?? [];
    const moved = before.filter((backend, index) => backend !== 4 && backend !== after[index]).length;
    expect(after).to.have.length(before.length).and.not.include(4);
    expect(moved / before.length, "share of clients that lose a backend which stays").to.be.lessThan(0.2);
  });

  it("are undefined if no backend is active", () => {
    expect(buildSlots(hashed([0, 0]))).to.equal(undefined);
    expect(buildSlots(hashed([]))).to.equal(undefined);
  });
});

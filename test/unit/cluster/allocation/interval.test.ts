import { expect } from "chai";
import * as fc from "fast-check";
import {
  countTaken,
  isTaken,
  lowestFree,
  release,
  type TakenNumbers,
  take,
} from "../../../../cluster/allocation/interval.ts";

const MINIMUM = 1n;
const LIMIT = 24n;
const NUMBERS = Array.from({ length: 24 }, (_, index) => BigInt(index + 1));

/** Toggles `target` in both the ranges and the model set. */
function toggle(taken: TakenNumbers, model: Set<bigint>, target: bigint): TakenNumbers {
  expect(isTaken(taken, target)).to.equal(model.has(target));
  const next = model.has(target) ? release(taken, target) : take(taken, target);
  if (!model.delete(target)) model.add(target);
  return next;
}

function expectApart(taken: TakenNumbers): void {
  for (const [index, { first, end }] of taken.entries()) {
    expect(first < end).to.equal(true);
    expect(end < (taken[index + 1]?.first ?? LIMIT + 10n)).to.equal(true);
  }
}

describe("allocated number ranges", () => {
  it("behave like a set for any sequence of allocations and releases", async () => {
    const step = fc.record({ lowest: fc.boolean(), number: fc.bigInt(MINIMUM, LIMIT) });
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 120 }), (steps) => {
        let taken: TakenNumbers = [];
        const model = new Set<bigint>();
        for (const { lowest, number } of steps) {
          const free = lowestFree(taken, MINIMUM, LIMIT);
          expect(free).to.equal(NUMBERS.find((each) => !model.has(each)));
          taken = toggle(taken, model, lowest ? (free ?? number) : number);
          expect(countTaken(taken)).to.equal(BigInt(model.size));
        }
        expectApart(taken);
      }),
    );
  });

  it("use one range for sequential allocations, even beyond 2^64", () => {
    let taken: TakenNumbers = [];
    for (let count = 0; count < 1000; count++) taken = take(taken, lowestFree(taken, 1n, 1n << 70n) ?? 0n);
    expect(taken).to.deep.equal([{ first: 1n, end: 1001n }]);
    expect(isTaken(take(taken, 1n << 69n), 1n << 69n)).to.equal(true);
  });

  it("reject double allocation and double release", () => {
    expect(() => take(take([], 5n), 5n)).to.throw("is already allocated");
    expect(() => release(take([], 5n), 6n)).to.throw("is not allocated");
    expect(() => release([], 1n)).to.throw("is not allocated");
  });

  it("have no free number when all are taken", () => {
    expect(lowestFree([{ first: 0n, end: 4n }], 0n, 3n)).to.equal(undefined);
    expect(lowestFree([{ first: 0n, end: 3n }], 0n, 3n)).to.equal(3n);
  });
});

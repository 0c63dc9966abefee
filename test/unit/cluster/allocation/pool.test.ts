import { expect } from "chai";
import { allocateBlock, type BlockOrder, type Pool } from "../../../../cluster/allocation/pool.ts";
import { laneOf } from "../../../../cluster/networks/lane.ts";
import { parsePrefix } from "../../../../lib/address.ts";

const SPACE = parsePrefix("10.0.0.0/8");
const block = (number: number) => parsePrefix(`10.0.${number}.0/24`);

/** Returns the numbers of up to `count` blocks, in the order of their allocation. */
function allocate(size: number, order: BlockOrder, count = Number.POSITIVE_INFINITY, taken = 0n): number[] {
  const ranges = taken === 0n ? [] : [{ first: 0n, end: taken }];
  let pool: Pool = { key: "test", space: SPACE, length: 24, min: 0n, max: BigInt(size - 1), taken: ranges };
  const numbers: number[] = [];
  for (let next = allocateBlock(pool, order); next && numbers.length < count; next = allocateBlock(pool, order)) {
    numbers.push(Number((next.block.ip.value - SPACE.ip.value) >> 8n));
    pool = next.rest;
  }
  return numbers;
}

describe("allocateBlock", () => {
  it("reuses released blocks last, starting with the earliest release", () => {
    const released = [block(2), block(0), block(9), parsePrefix("10.0.1.0/25")];
    expect(allocate(5, { released })).to.deep.equal([1, 3, 4, 2, 0]);
    expect(allocate(5, { released, from: "top" })).to.deep.equal([4, 3, 1, 2, 0]);
    expect(allocate(5, { released, previous: block(0) })).to.deep.equal([0, 1, 3, 4, 2]);
  });

  it("fills the whole pool from a lane, and takes the lowest block last", () => {
    expect(allocate(8, { from: 0.5 })).to.deep.equal([5, 4, 3, 2, 1, 7, 6, 0]);
    expect(allocate(4, { from: 0.9 }, 1, 2n)).to.deep.equal([3]);
  });

  it("keeps 50 allocations of each of ten masters apart in 4,096 blocks", () => {
    const lanes = Array.from({ length: 10 }, (_, index) => laneOf(0x2c80_0001n + BigInt(index)));
    const all = (["bottom", "top", ...lanes] as const).flatMap((from) => allocate(4096, { from }, 50, 10n));
    expect(new Set(all).size).to.equal(600);
  });
});

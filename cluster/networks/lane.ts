/**
 * The place in an address range from which one master allocates downward while another master may be allocating too, as
 * a number in [0, 1). Lanes start in the third quarter of the free addresses, because a master without a lane allocates
 * from one of the ends.
 */
export type Lane = number;

const SCALE = 2 ** 32;
/** 2^32 divided by the golden ratio. Its multiples spread consecutive numbers almost evenly, however many there are. */
const GOLDEN_STEP = 2_654_435_769n;

/** Returns the lane for a number that only one node has. */
export function laneOf(number: bigint): Lane {
  return Number(BigInt.asUintN(32, number * GOLDEN_STEP)) / SCALE;
}

/** Returns the number between `lowest` and `highest` at which a lane starts. */
export function laneStart(lane: Lane, lowest: bigint, highest: bigint): bigint {
  return highest - ((highest - lowest) * BigInt(Math.floor((1 + lane) * SCALE))) / BigInt(4 * SCALE);
}

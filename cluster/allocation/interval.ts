/**
 * The allocated numbers of a pool, as an immutable sorted list of disjoint, non-adjacent ranges `[first, end)`.
 * Allocating the lowest free number keeps the list short, regardless of pool size (2^64 for IPv6).
 */
export type TakenNumbers = readonly Range[];

interface Range {
  readonly first: bigint;
  /** The first number past the range. */
  readonly end: bigint;
}

/**
 * Returns the lowest free number within the bounds, if any, in constant time. `taken` must not contain any number below
 * `min`.
 */
export function lowestFree(taken: TakenNumbers, min: bigint, max: bigint): bigint | undefined {
  const head = taken[0];
  const free = head === undefined || head.first > min ? min : head.end;
  return free <= max ? free : undefined;
}

/** Returns the highest free number within the bounds, if any. */
export function highestFree(taken: TakenNumbers, min: bigint, max: bigint): bigint | undefined {
  const range = taken[lastStartingAtOrBelow(taken, max)];
  const free = range === undefined || range.end <= max ? max : range.first - 1n;
  return free >= min ? free : undefined;
}

/** Returns the list with `numbers` added. Unlike {@link take}, accepts numbers that are already allocated. */
export function takeAll(taken: TakenNumbers, numbers: readonly bigint[]): TakenNumbers {
  if (numbers.length === 0) return taken;
  const ranges = [...taken, ...numbers.map((first) => ({ first, end: first + 1n }))];
  const merged: Range[] = [];
  for (const range of ranges.sort((a, b) => Number(a.first - b.first))) {
    const last = merged.at(-1);
    if (last === undefined || last.end < range.first) merged.push(range);
    else if (last.end < range.end) merged[merged.length - 1] = { first: last.first, end: range.end };
  }
  return merged;
}

/** Returns true if `number` is allocated. Uses binary search. */
export function isTaken(taken: TakenNumbers, number: bigint): boolean {
  const range = taken[lastStartingAtOrBelow(taken, number)];
  return range !== undefined && number < range.end;
}

/** Returns the list with `number` added. Throws on double allocation, which indicates a bug. */
export function take(taken: TakenNumbers, number: bigint): TakenNumbers {
  const position = lastStartingAtOrBelow(taken, number);
  const before = taken[position];
  const after = taken[position + 1];
  if (before !== undefined && number < before.end) throw new Error(`number ${number} is already allocated`);
  const joinsBefore = before?.end === number;
  const joinsAfter = after?.first === number + 1n;
  const range = {
    first: joinsBefore ? before.first : number,
    end: joinsAfter ? after.end : number + 1n,
  };
  const start = joinsBefore ? position : position + 1;
  return taken.toSpliced(start, Number(joinsBefore) + Number(joinsAfter), range);
}

/** Returns the list without `number`. Throws if the number is not allocated. */
export function release(taken: TakenNumbers, number: bigint): TakenNumbers {
  const position = lastStartingAtOrBelow(taken, number);
  const range = taken[position];
  if (range === undefined || number >= range.end) throw new Error(`number ${number} is not allocated`);
  const remainingRanges = [
    { first: range.first, end: number },
    { first: number + 1n, end: range.end },
  ].filter(({ first, end }) => first < end);
  return taken.toSpliced(position, 1, ...remainingRanges);
}

export function countTaken(taken: TakenNumbers): bigint {
  return taken.reduce((sum, { first, end }) => sum + end - first, 0n);
}

/** Position of the last range whose first number is at most `number`; -1 when there is none. */
function lastStartingAtOrBelow(taken: TakenNumbers, number: bigint): number {
  let low = 0;
  let high = taken.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    const range = taken[middle];
    if (range !== undefined && range.first <= number) low = middle + 1;
    else high = middle;
  }
  return low - 1;
}

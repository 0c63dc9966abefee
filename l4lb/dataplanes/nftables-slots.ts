import { hashSeeded } from "../../lib/text/hash.ts";
import { type Backend, backendName, type Service } from "../service.ts";

/** Maps slot numbers to a service's backends. */
export interface Slots {
  /** Whether the slot is selected at random or by hashing the client address. */
  readonly by: "random" | "hash";
  /** The backend index for each slot. */
  readonly backends: readonly number[];
}

/**
 * Weights are represented exactly if they need at most `EXACT_LIMIT` slots, or at most `EXACT_FACTOR` slots per active
 * backend. Otherwise, they are approximated.
 */
const EXACT_LIMIT = 128;
const EXACT_FACTOR = 4;
/**
 * Map sizes for approximated weights. The smallest size that keeps each backend's relative error within `SHARE_ERROR`
 * is used.
 */
const SIZES = [64, 128, 256, 512, 1024, 2048, 4096, 8192, 16_384, 32_768, 65_536, 131_072];
const SHARE_ERROR = 0.02;
/** Maglev table sizes, which must be prime, each with its minimum slots per backend. */
const MAGLEV_SIZES = [
  { prime: 251, each: 20 },
  { prime: 1021, each: 20 },
  { prime: 4093, each: 20 },
  { prime: 16_381, each: 4 },
  { prime: 65_521, each: 4 },
  { prime: 262_139, each: 3 },
] as const;
const MAX_TABLE = 262_139;
/** A service with at least this many active backends is large. */
const MIN_LARGE_BACKENDS = 257;

/**
 * Returns the slots of a small service, or undefined if no backend is active. The result is deterministic, so the
 * expected kernel state can be derived from the service alone.
 */
export function buildSlots({ scheduler, backends }: Service): Slots | undefined {
  if (!backends.some(({ weight }) => weight > 0)) return undefined;
  if (scheduler === "sh" || scheduler === "mh") return { by: "hash", backends: buildMaglevTable(backends) };
  // Fast path: nearly all services have equal weights.
  const hasEqualWeights = backends.every(({ weight }) => weight === backends[0]?.weight);
  if (hasEqualWeights) return { by: "random", backends: backends.map((_, index) => index) };
  const counts = slotCounts(backends.map(({ weight }) => weight));
  return { by: "random", backends: counts.flatMap((count, index) => new Array<number>(count).fill(index)) };
}

/**
 * Returns true for a `wlc` or `rr` service with many active backends. These backends keep their slots across updates,
 * so an update writes only the changed slots.
 */
export function isLarge({ scheduler, backends }: Service): boolean {
  if (scheduler === "sh" || scheduler === "mh" || backends.length < MIN_LARGE_BACKENDS) return false;
  return backends.reduce((count, { weight }) => count + Number(weight > 0), 0) >= MIN_LARGE_BACKENDS;
}

/**
 * Updates the slots of a large service. New backends reuse freed slots, and the last slots move into any remaining
 * gaps. `deltas` holds the change in slot count for each backend.
 */
export function rearrangeSlots(present: readonly string[], deltas: ReadonlyMap<string, number>): string[] {
  const removals = new Map([...deltas].filter(([, count]) => count < 0));
  const slots = present.map((target) => {
    const count = removals.get(target) ?? 0;
    if (count < 0) removals.set(target, count + 1);
    return count < 0 ? undefined : target;
  });
  const additions = [...deltas].flatMap(([target, count]) => new Array<string>(Math.max(0, count)).fill(target));
  for (let index = 0; index < slots.length; index++) {
    while (slots.length > index && additions.length === 0 && slots.at(-1) === undefined) slots.pop();
    if (index < slots.length) slots[index] ??= additions.pop() ?? slots.pop();
  }
  return [...slots.filter((target) => target !== undefined), ...additions];
}

/** Returns the slot count for each weight. Every positive weight gets at least one slot. */
export function slotCounts(weights: readonly number[]): number[] {
  const divisor = weights.reduce(greatestCommonDivisor, 0);
  const total = sum(weights) / divisor;
  const active = weights.filter((weight) => weight > 0).length;
  if (total <= Math.max(EXACT_LIMIT, EXACT_FACTOR * active)) return weights.map((weight) => weight / divisor);
  const candidateSizes = SIZES.filter((size) => size >= active);
  for (const size of candidateSizes) {
    const counts = apportion(weights, size);
    if (isWithinTolerance(weights, counts)) return counts;
  }
  return apportion(weights, candidateSizes.at(-1) ?? active);
}

function greatestCommonDivisor(a: number, b: number): number {
  return b === 0 ? a : greatestCommonDivisor(b, a % b);
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, number) => total + number, 0);
}

/** Distributes `size` slots by the largest remainder method, with at least one slot for each positive weight. */
function apportion(weights: readonly number[], size: number): number[] {
  const total = sum(weights);
  const counts = weights.map((weight) => (weight === 0 ? 0 : Math.max(1, Math.floor((weight * size) / total))));
  const order = weights
    .map((weight, index) => ({ index, missing: (weight * size) / total - (counts[index] ?? 0) }))
    .sort((a, b) => b.missing - a.missing || a.index - b.index);
  let left = size - sum(counts);
  for (const { index, missing } of order) {
    if (left <= 0 || missing <= 0) break;
    counts[index] = (counts[index] ?? 0) + 1;
    left--;
  }
  return counts;
}

/** Returns true if each slot count is within `SHARE_ERROR` of its exact share. Ignores shares below one slot. */
function isWithinTolerance(weights: readonly number[], counts: readonly number[]): boolean {
  const total = sum(weights);
  const size = sum(counts);
  return weights.every((weight, index) => {
    const share = (weight * size) / total;
    return share < 1 || Math.abs((counts[index] ?? 0) - share) <= SHARE_ERROR * share;
  });
}

/**
 * Builds a weighted Maglev table (Eisenbud et al., NSDI 2016, section 3.4). Each backend has its own permutation of the
 * slots. Backends take turns, in proportion to their weights, claiming their next free slot.
 */
function buildMaglevTable(backends: readonly Backend[]): number[] {
  const active = backends.flatMap((backend, index) => (backend.weight > 0 ? [{ backend, index }] : []));
  const tableSize = MAGLEV_SIZES.find(({ prime, each }) => prime >= each * active.length);
  const size = tableSize?.prime ?? MAX_TABLE;
  const total = sum(active.map(({ backend }) => backend.weight));
  const turns = active.map(({ backend, index }) => {
    const name = backendName(backend);
    const skip = 1 + (hashSeeded(name, 2) % (size - 1));
    return {
      index,
      share: (backend.weight * active.length) / total,
      credit: 0,
      next: hashSeeded(name, 1) % size,
      skip,
    };
  });
  const slots = new Array<number>(size).fill(-1);
  for (let free = size; free > 0;) {
    for (const turn of turns) {
      turn.credit += turn.share;
      for (; turn.credit >= 1 && free > 0; free--) {
        turn.credit -= 1;
        while (slots[turn.next] !== -1) turn.next = (turn.next + turn.skip) % size;
        slots[turn.next] = turn.index;
      }
    }
  }
  return slots;
}

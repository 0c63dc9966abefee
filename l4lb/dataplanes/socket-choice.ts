import { hashText } from "../../lib/text/hash.ts";
import { type Backend, backendName, type Scheduler } from "../service.ts";
import { MH_ENTRIES, type Slot } from "./socket-layout.ts";

/** A slot without its connection counter. */
export type NewSlot = Omit<Slot, "total">;

const MAX_THRESHOLD = 0xffff_ffff;

/**
 * Returns true if this data plane implements the scheduler as weighted random selection, for which slot order is
 * irrelevant. The eBPF programs keep neither the per-backend count of open connections that `wlc` needs nor the shared
 * cursor that `rr` needs. On average, random selection still distributes new connections by weight.
 */
export function usesRandomSelection(scheduler: Scheduler): boolean {
  return scheduler === "wlc" || scheduler === "rr";
}

/** Builds a slot for a service whose active backends all have the same weight. */
export function buildEqualWeightSlot(backend: Backend, slotIndex: number): NewSlot {
  return backend.weight > 0
    ? { backend, threshold: MAX_THRESHOLD, alias: slotIndex }
    : { backend, threshold: 0, alias: 0 };
}

/**
 * Builds the alias table for weighted selection, with one slot per backend. Active backends come before backends with
 * weight 0, and each group keeps its input order.
 * Uses Vose's variant of Walker's alias method, which selects a backend with at most two lookups. See {@link Slot} for
 * the selection procedure.
 */
export function buildAliasTable(backends: readonly Backend[]): NewSlot[] {
  const active = backends.filter(({ weight }) => weight > 0);
  const total = active.reduce((sum, { weight }) => sum + weight, 0);
  // Scale the probabilities so that 1 fills exactly one slot.
  const share = active.map(({ weight }) => (weight * active.length) / total);
  const threshold = share.map(() => MAX_THRESHOLD);
  const alias = share.map((_, index) => index);
  const underfull = [...share.keys()].filter((index) => (share[index] ?? 0) < 1);
  const overfull = [...share.keys()].filter((index) => (share[index] ?? 0) >= 1);
  for (let small = underfull.pop(), large = overfull.at(-1); small !== undefined && large !== undefined;) {
    const part = share[small] ?? 0;
    threshold[small] = Math.floor(part * 2 ** 32);
    alias[small] = large;
    const rest = (share[large] ?? 0) - (1 - part);
    share[large] = rest;
    if (rest < 1) {
      overfull.pop();
      underfull.push(large);
    }
    small = underfull.pop();
    large = overfull.at(-1);
  }
  const inactive = backends.filter(({ weight }) => weight === 0);
  return [
    ...active.map((backend, index) => ({
      backend,
      threshold: threshold[index] ?? MAX_THRESHOLD,
      alias: alias[index] ?? index,
    })),
    ...inactive.map((backend) => ({ backend, threshold: 0, alias: 0 })),
  ];
}

/**
 * Builds the Maglev table for the `mh` scheduler (Eisenbud et al., NSDI 2016, section 3.4). Each entry is the index of
 * an active backend. If there are no backends, every entry is `EMPTY_ENTRY`.
 * Each backend derives a permutation of the entries from a hash of its address and port. The backends take turns
 * filling the next empty entry in their permutation, and a higher weight gets more turns. Adding or removing a backend
 * therefore changes few entries of other backends.
 */
export function buildMaglevTable(backends: readonly Backend[]): Uint16Array<ArrayBuffer> {
  const table = new Uint16Array(MH_ENTRIES).fill(EMPTY_ENTRY);
  if (backends.length === 0) return table;
  const maxWeight = Math.max(...backends.map(({ weight }) => weight));
  const cursors = backends.map((backend) => {
    const hash = hashText(backendName(backend));
    return { at: hash % MH_ENTRIES, step: (Math.floor(hash / MH_ENTRIES) % (MH_ENTRIES - 1)) + 1, credit: 0 };
  });
  for (let filled = 0; filled < MH_ENTRIES;) {
    for (const [index, cursor] of cursors.entries()) {
      cursor.credit += backends[index]?.weight ?? 0;
      if (cursor.credit < maxWeight || filled === MH_ENTRIES) continue;
      cursor.credit -= maxWeight;
      while (table[cursor.at] !== EMPTY_ENTRY) cursor.at = (cursor.at + cursor.step) % MH_ENTRIES;
      table[cursor.at] = index;
      filled++;
    }
  }
  return table;
}

/** Larger than any backend index. */
const EMPTY_ENTRY = 0xffff;

import type { BpfMap } from "../../kernel/bpf/map.ts";

/** The only element of the map `state`. */
const KEY = new Uint8Array(4);

/** Returns the next unused service version. */
export function nextVersion(state: BpfMap): bigint {
  const value = state.get(KEY);
  return value === undefined ? 0n : new DataView(value.buffer).getBigUint64(0, true);
}

export function setNextVersion(state: BpfMap, version: bigint): void {
  state.set(KEY, new Uint8Array(BigUint64Array.of(version).buffer));
}

/**
 * Reserves `count` versions and returns the first version. Reserving versions before use keeps versions unique after a
 * crash.
 */
export function reserveVersions(state: BpfMap, count: number): bigint {
  const first = nextVersion(state);
  setNextVersion(state, first + BigInt(count));
  return first;
}

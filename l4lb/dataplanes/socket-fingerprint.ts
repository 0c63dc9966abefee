import { MAPS, type MapName, MEMBER_VALUE, SLOT_VALUE } from "./socket-layout.ts";
import type { SocketMaps } from "./socket-resources.ts";

/** The maps that only the agent configures, each with the offset of its counter field, if any. */
const SERVICE_MAPS: readonly (readonly [MapName, counter: number | undefined])[] = [
  ["state", undefined],
  ["addresses", undefined],
  ["services", undefined],
  ["slots", SLOT_VALUE.total],
  ["tables", undefined],
  ["members", MEMBER_VALUE.total],
];

/** Hashes the raw service maps, excluding counters, to detect drift without decoding them. */
export function computeFingerprint(maps: SocketMaps): bigint {
  let hash = 0n;
  for (const [name, counter] of SERVICE_MAPS) {
    const { keys, values, count } = maps[name].dump();
    if (counter !== undefined) zeroCounters(values, count, MAPS[name].valueBytes, counter);
    hash = Bun.hash.wyhash(values, Bun.hash.wyhash(keys, hash));
  }
  return hash;
}

/** Zeroes a 64-bit field in each value. */
function zeroCounters(values: Uint8Array, count: number, size: number, offset: number): void {
  const numbers = new BigUint64Array(values.buffer, values.byteOffset, (count * size) / 8);
  for (let index = offset / 8; index < numbers.length; index += size / 8) numbers[index] = 0n;
}

import type { BpfMap } from "../../kernel/bpf/map.ts";
import type { IsExclusive } from "../dataplane.ts";
import { buildMemberKey, indexSlots, MapDump } from "./socket-dump.ts";
import {
  ADDRESS_BYTES,
  decodeAddress,
  ENDPOINT_BYTES,
  encodeU32,
  SERVICE_VALUE,
  SLOT_KEY,
  VERSION_BYTES,
} from "./socket-layout.ts";
import type { SocketMaps } from "./socket-resources.ts";
import { nextVersion, setNextVersion } from "./socket-version.ts";

/** The result of a sweep. Services are identified by hex key. */
export interface SweepResult {
  /** Descriptions of the repairs. */
  readonly repaired: readonly string[];
  /** Incomplete services. Their entries are kept until the next sweep, so that reconciliation can restore them. */
  readonly broken: ReadonlySet<string>;
}

/**
 * Deletes entries left by interrupted updates and recounts the services per address. A service is deleted if two
 * consecutive sweeps find it incomplete. `brokenBefore` lists the incomplete services from the previous sweep.
 */
export function sweep(maps: SocketMaps, brokenBefore: ReadonlySet<string>, isExclusive: IsExclusive): SweepResult {
  const services = new MapDump(maps.services);
  const slots = new MapDump(maps.slots);
  const members = new MapDump(maps.members);
  const complete = findCompleteServices(services, slots, members);
  const broken = new Set<string>();
  const isAbandoned = (service: string): boolean => {
    if (complete.has(service)) return false;
    broken.add(service);
    return brokenBefore.has(service);
  };
  const versions = new Set(services.names().map((_, entryIndex) => services.valueDigits(entryIndex, VERSION_BYTES)));
  const isStray = (name: string): boolean => !versions.has(name.slice(0, 2 * VERSION_BYTES));
  const dropped = [
    deleteStaleEntries(maps.services, services, isAbandoned),
    deleteStaleEntries(maps.members, members, (pair) => {
      const service = pair.slice(0, 2 * ENDPOINT_BYTES);
      return isAbandoned(service) || complete.get(service)?.has(pair) === false;
    }),
    deleteStaleEntries(maps.slots, slots, isStray),
    deleteStaleEntries(maps.tables, new MapDump(maps.tables), isStray),
  ];
  const repaired = dropped.includes(true) ? ["leftovers in BPF maps"] : [];
  if (repairAddressCounts(maps, isExclusive)) repaired.push("BPF map addresses");
  if (advanceVersion(maps, services, slots)) repaired.push("next version in BPF map state");
  return { repaired, broken: new Set([...broken].filter((service) => !brokenBefore.has(service))) };
}

/** Returns the services that have all their backends, each with its `members` keys. */
function findCompleteServices(services: MapDump, slots: MapDump, members: MapDump): Map<string, ReadonlySet<string>> {
  const slotIndexes = indexSlots(slots);
  const complete = new Map<string, ReadonlySet<string>>();
  for (let entryIndex = 0; entryIndex < services.count; entryIndex++) {
    const service = services.name(entryIndex);
    const offset = entryIndex * SERVICE_VALUE.bytes;
    const serviceSlots = slotIndexes.get(services.values.getBigUint64(offset + SERVICE_VALUE.version, true));
    const pairs = new Set<string>();
    for (const slot of serviceSlots?.values() ?? []) pairs.add(buildMemberKey(service, slots, slot));
    if (pairs.size !== services.values.getUint32(offset + SERVICE_VALUE.backends, true)) continue;
    if ([...pairs].every((pair) => members.indexOf(pair) !== undefined)) complete.set(service, pairs);
  }
  return complete;
}

/** Corrects the service count of each exclusive address. Returns true if anything changed. */
function repairAddressCounts(maps: SocketMaps, isExclusive: IsExclusive): boolean {
  const services = new MapDump(maps.services);
  const addresses = new MapDump(maps.addresses);
  const expectedCounts = new Map<string, number>();
  for (let entryIndex = 0; entryIndex < services.count; entryIndex++) {
    if (!isExclusive(decodeAddress(services.keys, entryIndex * ENDPOINT_BYTES))) continue;
    const address = services.name(entryIndex, ADDRESS_BYTES);
    expectedCounts.set(address, (expectedCounts.get(address) ?? 0) + 1);
  }
  let hasChanged = deleteStaleEntries(maps.addresses, addresses, (address) => !expectedCounts.has(address));
  for (const [address, number] of expectedCounts) {
    const entryIndex = addresses.indexOf(address);
    if (entryIndex !== undefined && addresses.values.getUint32(4 * entryIndex, true) === number) continue;
    maps.addresses.set(Uint8Array.fromHex(address), encodeU32(number));
    hasChanged = true;
  }
  return hasChanged;
}

/** Advances the version counter past all versions in use, in case `state` was lost. Returns true if it changed. */
function advanceVersion({ state }: SocketMaps, services: MapDump, slots: MapDump): boolean {
  let minVersion = 0n;
  for (let entryIndex = 0; entryIndex < services.count; entryIndex++) {
    const version = services.values.getBigUint64(entryIndex * SERVICE_VALUE.bytes + SERVICE_VALUE.version, true);
    if (version >= minVersion) minVersion = version + 1n;
  }
  for (let entryIndex = 0; entryIndex < slots.count; entryIndex++) {
    const version = slots.keys.getBigUint64(entryIndex * SLOT_KEY.bytes + SLOT_KEY.version, true);
    if (version >= minVersion) minVersion = version + 1n;
  }
  if (nextVersion(state) >= minVersion) return false;
  setNextVersion(state, minVersion);
  return true;
}

/** Returns true if any entry was deleted. */
function deleteStaleEntries(map: BpfMap, dump: MapDump, isStale: (name: string) => boolean): boolean {
  const stale = dump.names().filter(isStale);
  for (const name of stale) map.delete(Uint8Array.fromHex(name));
  return stale.length > 0;
}

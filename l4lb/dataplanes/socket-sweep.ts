import type { BpfMap } from "../../kernel/bpf/map.ts";
import { indexSlots, MapDump, pairName } from "./socket-dump.ts";
import { ADDRESS_BYTES, ENDPOINT_BYTES, numberValue, SERVICE_VALUE, SLOT_KEY, VERSION_BYTES } from "./socket-layout.ts";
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
export function sweep(maps: SocketMaps, brokenBefore: ReadonlySet<string>): SweepResult {
  const services = new MapDump(maps.services);
  const slots = new MapDump(maps.slots);
  const members = new MapDump(maps.members);
  const whole = completeServices(services, slots, members);
  const broken = new Set<string>();
  const isAbandoned = (service: string): boolean => {
    if (whole.has(service)) return false;
    broken.add(service);
    return brokenBefore.has(service);
  };
  const versions = new Set(services.names().map((_, place) => services.valueDigits(place, VERSION_BYTES)));
  const isStray = (name: string): boolean => !versions.has(name.slice(0, 2 * VERSION_BYTES));
  const dropped = [
    drop(maps.services, services, isAbandoned),
    drop(maps.members, members, (pair) => {
      const service = pair.slice(0, 2 * ENDPOINT_BYTES);
      return isAbandoned(service) || whole.get(service)?.has(pair) === false;
    }),
    drop(maps.slots, slots, isStray),
    drop(maps.tables, new MapDump(maps.tables), isStray),
  ];
  const repaired = dropped.includes(true) ? ["leftovers in BPF maps"] : [];
  if (countAddresses(maps)) repaired.push("BPF map addresses");
  if (advanceVersion(maps, services, slots)) repaired.push("next version in BPF map state");
  return { repaired, broken: new Set([...broken].filter((service) => !brokenBefore.has(service))) };
}

/** Returns the services that have all their backends, each with its `members` keys. */
function completeServices(services: MapDump, slots: MapDump, members: MapDump): Map<string, ReadonlySet<string>> {
  const places = indexSlots(slots);
  const whole = new Map<string, ReadonlySet<string>>();
  for (let place = 0; place < services.count; place++) {
    const service = services.name(place);
    const offset = place * SERVICE_VALUE.bytes;
    const own = places.get(services.values.getBigUint64(offset + SERVICE_VALUE.version, true));
    const pairs = new Set<string>();
    for (const slot of own?.values() ?? []) pairs.add(pairName(service, slots, slot));
    if (pairs.size !== services.values.getUint32(offset + SERVICE_VALUE.backends, true)) continue;
    if ([...pairs].every((pair) => members.place(pair) !== undefined)) whole.set(service, pairs);
  }
  return whole;
}

/** Corrects the service count of each address. Returns true if anything changed. */
function countAddresses(maps: SocketMaps): boolean {
  const services = new MapDump(maps.services);
  const addresses = new MapDump(maps.addresses);
  const due = new Map<string, number>();
  for (let place = 0; place < services.count; place++) {
    const address = services.name(place, ADDRESS_BYTES);
    due.set(address, (due.get(address) ?? 0) + 1);
  }
  let wrong = drop(maps.addresses, addresses, (address) => !due.has(address));
  for (const [address, number] of due) {
    const place = addresses.place(address);
    if (place !== undefined && addresses.values.getUint32(4 * place, true) === number) continue;
    maps.addresses.set(Uint8Array.fromHex(address), numberValue(number));
    wrong = true;
  }
  return wrong;
}

/** Advances the version counter past all versions in use, in case `state` was lost. Returns true if it changed. */
function advanceVersion({ state }: SocketMaps, services: MapDump, slots: MapDump): boolean {
  let minVersion = 0n;
  for (let place = 0; place < services.count; place++) {
    const version = services.values.getBigUint64(place * SERVICE_VALUE.bytes + SERVICE_VALUE.version, true);
    if (version >= minVersion) minVersion = version + 1n;
  }
  for (let place = 0; place < slots.count; place++) {
    const version = slots.keys.getBigUint64(place * SLOT_KEY.bytes + SLOT_KEY.version, true);
    if (version >= minVersion) minVersion = version + 1n;
  }
  if (nextVersion(state) >= minVersion) return false;
  setNextVersion(state, minVersion);
  return true;
}

/** Returns true if any entry was deleted. */
function drop(map: BpfMap, dump: MapDump, isStale: (name: string) => boolean): boolean {
  const stale = dump.names().filter(isStale);
  for (const name of stale) map.delete(Uint8Array.fromHex(name));
  return stale.length > 0;
}

import { formatIp, type Ip } from "../../lib/address.ts";
import { catchNetError, NetError } from "../../lib/error.ts";
import type { Change, IsExclusive } from "../dataplane.ts";
import { type Backend, backendName, type Service, type ServiceKey, serviceName } from "../service.ts";
import { checkService } from "./check-service.ts";
import { buildAliasTable, buildMaglevTable } from "./socket-choice.ts";
import type { LargeServices } from "./socket-large.ts";
import {
  addressKey,
  decodeService,
  decodeSlot,
  hasTable,
  isMapped,
  type ServiceValue,
  serviceKey,
  slotKey,
  writeAddress,
  writeService,
  writeSlot,
} from "./socket-layout.ts";
import {
  bindWriter,
  endpointWriter,
  type FieldWriter,
  MapWrites,
  pairWriter,
  slotKeyWriter,
  u32Writer,
  versionWriter,
} from "./socket-map-writes.ts";
import { readAffinityTotal } from "./socket-read.ts";
import type { SocketMaps } from "./socket-resources.ts";
import { reserveVersions } from "./socket-version.ts";

/** A change and the current kernel state of its service. */
interface Step {
  readonly index: number;
  readonly key: ServiceKey;
  /** True if the service has an entry, even a malformed one. */
  readonly exists: boolean;
  readonly present: ServiceValue | undefined;
  /** The backends found for the current version, with their connection totals. */
  readonly before: readonly (Backend & { readonly total: bigint })[];
  readonly wanted: Service | undefined;
}

/** One result per change, and the indexes of the changes that may have left connections to a removed backend. */
export interface WriteResult {
  readonly outcome: (Error | undefined)[];
  readonly orphaning: readonly number[];
}

/**
 * Applies changes to the maps. Each service switches atomically. Its new backends are written first, then its entry is
 * pointed at them, and finally its old backends are deleted. Small changes to large services are made in place.
 */
export function writeChanges(
  maps: SocketMaps,
  changes: readonly Change[],
  large: LargeServices,
  isExclusive: IsExclusive,
): WriteResult {
  const outcome = new Array<Error | undefined>(changes.length).fill(undefined);
  const orphaning: number[] = [];
  for (let start = 0; start < changes.length;) {
    const end = findBatchEnd(changes, start);
    const steps: Step[] = [];
    for (const [offset, change] of changes.slice(start, end).entries()) {
      const index = start + offset;
      outcome[index] = validateChange(change);
      if (outcome[index] !== undefined) continue;
      const patched = large.patch(maps, change);
      if (patched === undefined) steps.push(prepareStep(maps, change, index));
      else if (patched.orphansConnections) orphaning.push(index);
    }
    orphaning.push(...writeBatch(maps, steps, outcome, large, isExclusive));
    start = end;
  }
  return { outcome, orphaning };
}

/** Returns the end of the longest batch in which no service appears twice. */
function findBatchEnd(changes: readonly Change[], start: number): number {
  const seen = new Set<string>();
  for (let index = start; index < changes.length; index++) {
    const change = changes[index];
    if (change === undefined) continue;
    const name = serviceName(change.do === "put" ? change.service : change.key);
    if (seen.has(name)) return index;
    seen.add(name);
  }
  return changes.length;
}

/** Validates a change without accessing the kernel. */
function validateChange(change: Change): NetError | undefined {
  if (change.do !== "put") return undefined;
  const { service } = change;
  const failure = catchNetError(() => checkService(service));
  if (failure instanceof NetError) return failure;
  const mapped = [service, ...service.backends].find(({ ip }) => isMapped(ip));
  if (mapped === undefined) return undefined;
  const reason = `${formatIp(mapped.ip)} is an IPv4 address in IPv6 form`;
  return new NetError("invalid", { tried: `configure service ${serviceName(service)}`, reason });
}

function prepareStep(maps: SocketMaps, change: Change, index: number): Step {
  const wanted = change.do === "put" ? change.service : undefined;
  const key = change.do === "put" ? change.service : change.key;
  const value = maps.services.get(serviceKey(key));
  const present = value && decodeService(new DataView(value.buffer), 0);
  const before: Step["before"][number][] = [];
  for (let number = 0; number < (present?.backends ?? 0); number++) {
    const slot = maps.slots.get(slotKey(present?.version ?? 0n, number));
    if (slot === undefined) continue;
    const { backend, total } = decodeSlot(new DataView(slot.buffer), 0);
    // Connections assigned by affinity are counted in `members`.
    const affinityTotal = present !== undefined && present.affinity > 0 ? readAffinityTotal(maps, key, backend) : 0n;
    before.push({ ...backend, total: total + affinityTotal });
  }
  return { index, key, exists: value !== undefined, present, before, wanted };
}

/** Writes the steps. Returns the indexes of the changes that may have left connections to a removed backend. */
function writeBatch(
  maps: SocketMaps,
  steps: readonly Step[],
  outcome: (Error | undefined)[],
  large: LargeServices,
  isExclusive: IsExclusive,
): number[] {
  let version = reserveVersions(maps.state, steps.length);
  const writes = new MapWrites(maps, outcome);
  const values = new Map<Step, ServiceValue>();
  for (const step of steps) {
    if (step.wanted === undefined) continue;
    values.set(step, writeBackends(writes, step, step.wanted, version));
    version++;
  }
  writes.flush();
  for (const [{ index, key }, value] of values) {
    if (outcome[index] === undefined)
      writes.set("services", index, endpointWriter(key), bindWriter(writeService, value));
  }
  for (const { wanted, exists, key } of steps) {
    if (wanted === undefined && exists) writes.delete("services", endpointWriter(key));
  }
  writes.flush();
  updateAddressCounts(maps, writes, steps, outcome, isExclusive);
  const orphaning = steps.filter((step) => {
    const failed = outcome[step.index] !== undefined;
    const value = values.get(step);
    if (failed && value !== undefined) rollBack(writes, step, value);
    else if (step.wanted !== undefined && value !== undefined) large.written(step.wanted, value);
    return !failed && deletePreviousVersion(writes, step);
  });
  writes.flush();
  return orphaning.map(({ index }) => index);
}

/**
 * Writes a service's backends under a new version and carries their counters over. Existing entries in `members` stay
 * visible while they are overwritten, because the kernel inserts the new entry before it removes the old one.
 */
function writeBackends(
  writes: MapWrites,
  { index, key, before }: Step,
  { backends, scheduler, affinity }: Service,
  version: bigint,
): ServiceValue {
  for (const backend of backends) writes.set("members", index, pairWriter(key, backend), u32Writer(backend.weight));
  const totals = new Map(before.map((backend) => [backendName(backend), backend.total]));
  for (const [number, slot] of buildAliasTable(backends).entries()) {
    const total = totals.get(backendName(slot.backend)) ?? 0n;
    writes.set("slots", index, slotKeyWriter(version, number), bindWriter(writeSlot, { ...slot, total }));
  }
  const active = backends.filter(({ weight }) => weight > 0);
  if (hasTable({ scheduler, choices: active.length })) {
    const table = buildMaglevTable(active);
    writes.set("tables", index, versionWriter(version), (view, offset) => {
      for (const [entry, slot] of table.entries()) view.setUint16(offset + 2 * entry, slot, true);
    });
  }
  return { version, choices: active.length, backends: backends.length, scheduler, affinity };
}

/** Updates the per-address service counts for added and removed services. */
function updateAddressCounts(
  maps: SocketMaps,
  writes: MapWrites,
  steps: readonly Step[],
  outcome: readonly (Error | undefined)[],
  isExclusive: IsExclusive,
): void {
  const counts = new Map<string, { readonly ip: Ip; count: number; readonly index: number }>();
  for (const { index, key, exists, wanted } of steps) {
    const delta = Number(wanted !== undefined) - Number(exists);
    if (delta === 0 || outcome[index] !== undefined) continue;
    const { ip } = key;
    const name = `${ip.family} ${ip.value}`;
    const entry = counts.get(name) ?? { ip, count: decodeCount(maps.addresses.get(addressKey(ip))), index };
    entry.count += delta;
    counts.set(name, entry);
  }
  for (const { ip, count, index } of counts.values()) {
    const address: FieldWriter = (view, offset) => writeAddress(view, offset, ip);
    if (count > 0 && isExclusive(ip)) writes.set("addresses", index, address, u32Writer(count));
    else writes.delete("addresses", address);
  }
}

function decodeCount(value: Uint8Array | undefined): number {
  return value === undefined ? 0 : new DataView(value.buffer).getUint32(0, true);
}

/** Deletes the previous version. Returns true if a removed backend has ever had connections. */
function deletePreviousVersion(writes: MapWrites, { key, present, before, wanted }: Step): boolean {
  if (present === undefined) return false;
  deleteVersion(writes, present);
  const retained = new Set(wanted?.backends.map(backendName));
  const removed = before.filter((backend) => !retained.has(backendName(backend)));
  for (const backend of removed) writes.delete("members", pairWriter(key, backend));
  return removed.some(({ total }) => total > 0n);
}

/** Rolls back a partly written change. */
function rollBack(writes: MapWrites, { key, before, wanted }: Step, value: ServiceValue): void {
  deleteVersion(writes, value);
  const retained = new Set(before.map(backendName));
  for (const backend of wanted?.backends ?? []) {
    if (!retained.has(backendName(backend))) writes.delete("members", pairWriter(key, backend));
  }
}

function deleteVersion(writes: MapWrites, value: ServiceValue): void {
  const { version, backends } = value;
  for (let number = 0; number < backends; number++) writes.delete("slots", slotKeyWriter(version, number));
  if (hasTable(value)) writes.delete("tables", versionWriter(version));
}

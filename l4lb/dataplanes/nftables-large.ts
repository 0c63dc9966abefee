import type { Family } from "../../lib/address.ts";
import { joinBackends, type Service } from "../service.ts";
import {
  buildSlotMap,
  decodeSlotNumber,
  encodeTarget,
  type ServiceEntry,
  type SetElement,
  type SlotMap,
} from "./nftables-elements.ts";
import { isLarge, rearrangeSlots, slotCounts } from "./nftables-slots.ts";

// A large service (see `isLarge`) selects backends from a partly filled map whose size is a power of two. See
// `buildLargeRules` in nftables-table.ts. The order of the slots depends on the service's previous changes.

/**
 * Assigns slots. A large service keeps as many previous slots as possible; a small service's slots are deterministic.
 */
export function assignSlots(service: Service, before: ServiceEntry | undefined): ServiceEntry {
  if (!isLarge(service)) return { service, lead: buildSlotMap(service) };
  const known = before !== undefined && isLarge(before.service) ? before : undefined;
  const targets = rearrangeSlots(known?.lead?.targets ?? [], slotCountDeltas(known?.service, service));
  return { service, lead: { set: formatLargeMapName(service.ip.family, targets.length), targets } };
}

/** Recovers a service's slots from its elements. Returns undefined if they do not match the backend weights. */
export function recoverSlots(service: Service, elements: readonly SetElement[]): ServiceEntry | undefined {
  if (!isLarge(service)) return { service, lead: buildSlotMap(service) };
  const lead = readLargeSlotMap(service.ip.family, elements);
  const unmatchedCounts = slotCountDeltas(undefined, service);
  for (const target of lead.targets) unmatchedCounts.set(target, (unmatchedCounts.get(target) ?? 0) - 1);
  return [...unmatchedCounts.values()].every((count) => count === 0) ? { service, lead } : undefined;
}

/**
 * Reads the slots of a large service and numbers them consecutively. If the kernel's map has gaps, the result therefore
 * differs from that map, and the caller treats the service as damaged.
 */
function readLargeSlotMap(family: Family, elements: readonly SetElement[]): SlotMap {
  const found = elements.filter(({ set }) => set.startsWith("large")).map(({ element }) => element);
  const numbered = found.map(({ key, data = "" }) => ({ number: decodeSlotNumber(key), data }));
  const targets = numbered.sort((a, b) => a.number - b.number).map(({ data }) => data);
  return { set: formatLargeMapName(family, targets.length), targets };
}

/** Returns the name of the smallest power-of-two map that fits the slots. */
function formatLargeMapName(family: Family, slots: number): string {
  return `large${family}_${2 ** Math.ceil(Math.log2(slots))}`;
}

/** Returns the change in slot count for each backend, omitting backends whose count is unchanged. */
function slotCountDeltas(before: Service | undefined, after: Service): Map<string, number> {
  const counts = (service: Service | undefined) => slotCounts(service?.backends.map(({ weight }) => weight) ?? []);
  const [oldCounts, newCounts] = [counts(before), counts(after)];
  const deltas = new Map<string, number>();
  joinBackends(before?.backends ?? [], after.backends, (from, to) => {
    const count = (newCounts[to ?? -1] ?? 0) - (oldCounts[from ?? -1] ?? 0);
    const backend = after.backends[to ?? -1] ?? before?.backends[from ?? -1];
    if (count !== 0 && backend !== undefined) deltas.set(encodeTarget(backend), count);
  });
  return deltas;
}

import type { Kernel } from "../../kernel/kernel.ts";
import type { NftRawElement } from "../../kernel/nft/nftables.ts";
import type { Family } from "../../lib/address.ts";
import { hasErrno } from "../../lib/error.ts";
import type { Service, ServiceKey } from "../service.ts";
import { addressDigits, encodeServiceKey, encodeTarget } from "./nftables-elements.ts";
import { L4LB_TABLE } from "./table-names.ts";

/** A service change. `before` is undefined if unknown; `after` is undefined if the service was deleted. */
export interface ServiceTransition {
  readonly key: ServiceKey;
  readonly before: Service | undefined;
  readonly after: Service | undefined;
  /** True if the service was incomplete or inconsistent in the kernel, so its previous affinity timeout is unknown. */
  readonly damaged: boolean;
}

/** The backends that affinity entries may still refer to, in kernel format. */
type ActiveTargets = ReadonlySet<string>;

/**
 * Deletes affinity entries for backends that no longer accept connections. An affinity map holds the entries of all
 * services with the same timeout, so it is read only if a change may have made an entry stale.
 */
export function deleteStaleAffinities(kernel: Kernel, changes: readonly ServiceTransition[]): void {
  const maps = new Map<string, Map<string, ActiveTargets>>();
  const queueCleanup = (map: string, { key, after }: ServiceTransition): void => {
    const services = maps.get(map) ?? new Map<string, ActiveTargets>();
    const usesSameMap = after !== undefined && map === formatStickyMapName(after.ip.family, after.affinity);
    services.set(encodeServiceKey(key), usesSameMap ? activeTargets(after) : new Set());
    maps.set(map, services);
  };
  const allAffinityMaps = changes.some(({ damaged }) => damaged) ? listStickyMaps(kernel) : [];
  for (const change of changes) {
    const { key, before, after, damaged } = change;
    if (damaged)
      for (const map of allAffinityMaps) if (map.startsWith(`sticky${key.ip.family}_`)) queueCleanup(map, change);
    if (before !== undefined && before.affinity > 0 && invalidatesAffinity(before, after)) {
      queueCleanup(formatStickyMapName(before.ip.family, before.affinity), change);
    }
  }
  for (const [map, services] of maps) pruneAffinityMap(kernel, map, services);
}

function formatStickyMapName(family: Family, seconds: number): string {
  return `sticky${family}_${seconds}`;
}

function listStickyMaps(kernel: Kernel): string[] {
  return (kernel.nftables.outline("inet", L4LB_TABLE)?.sets ?? []).filter((set) => set.startsWith("sticky"));
}

function invalidatesAffinity(before: Service, after: Service | undefined): boolean {
  if (after === undefined || after.affinity !== before.affinity) return true;
  const remainingTargets = activeTargets(after);
  return [...activeTargets(before)].some((target) => !remainingTargets.has(target));
}

function activeTargets({ backends }: Service): ActiveTargets {
  return new Set(backends.filter(({ weight }) => weight > 0).map((backend) => encodeTarget(backend)));
}

/**
 * Deletes the stale entries of one affinity map. Entries are keyed by client address and service key. An entry can
 * expire at any time, so ENOENT is not an error.
 */
function pruneAffinityMap(kernel: Kernel, set: string, services: ReadonlyMap<string, ActiveTargets>): void {
  const stale = (kernel.nftables.rawElements("inet", L4LB_TABLE, set) ?? []).filter(({ key, data }) => {
    const remainingTargets = services.get(key.slice(addressDigits(set.startsWith("sticky6") ? 6 : 4)));
    return remainingTargets !== undefined && data !== undefined && !remainingTargets.has(data);
  });
  deleteElements(kernel, set, stale);
}

function deleteElements(kernel: Kernel, set: string, elements: readonly NftRawElement[]): void {
  if (elements.length === 0) return;
  try {
    kernel.nftables.changeElements("inet", L4LB_TABLE, [{ do: "delete", set, elements }]);
  } catch (error) {
    if (!hasErrno(error, "ENOENT")) throw error;
    const middle = elements.length >> 1;
    if (middle === 0) return;
    deleteElements(kernel, set, elements.slice(0, middle));
    deleteElements(kernel, set, elements.slice(middle));
  }
}

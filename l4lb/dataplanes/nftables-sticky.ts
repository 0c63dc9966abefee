import type { Kernel } from "../../kernel/kernel.ts";
import type { NftRawElement } from "../../kernel/nft/nftables.ts";
import type { Family } from "../../lib/address.ts";
import { hasErrno } from "../../lib/error.ts";
import type { Service, ServiceKey } from "../service.ts";
import { digitsOf, encodeTarget, ownerKey } from "./nftables-elements.ts";
import { L4LB_TABLE } from "./nftables-table.ts";

/** A service change. `before` is undefined if unknown; `after` is undefined if the service was deleted. */
export interface ServiceTransition {
  readonly key: ServiceKey;
  readonly before: Service | undefined;
  readonly after: Service | undefined;
  /** The previous state was damaged, so its affinity is unknown. */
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
  const note = (map: string, { key, after }: ServiceTransition): void => {
    const services = maps.get(map) ?? new Map<string, ActiveTargets>();
    const stays = after !== undefined && map === stickyMap(after.ip.family, after.affinity);
    services.set(ownerKey(key), stays ? activeTargets(after) : new Set());
    maps.set(map, services);
  };
  const all = changes.some(({ damaged }) => damaged) ? stickyMaps(kernel) : [];
  for (const change of changes) {
    const { key, before, after, damaged } = change;
    if (damaged) for (const map of all) if (map.startsWith(`sticky${key.ip.family}_`)) note(map, change);
    if (before !== undefined && before.affinity > 0 && loses(before, after)) {
      note(stickyMap(before.ip.family, before.affinity), change);
    }
  }
  for (const [map, services] of maps) forgetIn(kernel, map, services);
}

function stickyMap(family: Family, seconds: number): string {
  return `sticky${family}_${seconds}`;
}

function stickyMaps(kernel: Kernel): string[] {
  return (kernel.nftables.outline("inet", L4LB_TABLE)?.sets ?? []).filter((set) => set.startsWith("sticky"));
}

function loses(before: Service, after: Service | undefined): boolean {
  if (after === undefined || after.affinity !== before.affinity) return true;
  const left = activeTargets(after);
  return [...activeTargets(before)].some((taker) => !left.has(taker));
}

function activeTargets({ backends }: Service): ActiveTargets {
  return new Set(backends.filter(({ weight }) => weight > 0).map((backend) => encodeTarget(backend)));
}

/** Entries are keyed by client address and service key. They can expire at any time, so ENOENT is not an error. */
function forgetIn(kernel: Kernel, set: string, services: ReadonlyMap<string, ActiveTargets>): void {
  const stale = (kernel.nftables.rawElements("inet", L4LB_TABLE, set) ?? []).filter(({ key, data }) => {
    const left = services.get(key.slice(digitsOf(set.startsWith("sticky6") ? 6 : 4)));
    return left !== undefined && data !== undefined && !left.has(data);
  });
  forget(kernel, set, stale);
}

function forget(kernel: Kernel, set: string, elements: readonly NftRawElement[]): void {
  if (elements.length === 0) return;
  try {
    kernel.nftables.changeElements("inet", L4LB_TABLE, [{ do: "delete", set, elements }]);
  } catch (error) {
    if (!hasErrno(error, "ENOENT")) throw error;
    const middle = elements.length >> 1;
    if (middle === 0) return;
    forget(kernel, set, elements.slice(0, middle));
    forget(kernel, set, elements.slice(middle));
  }
}

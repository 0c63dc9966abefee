import { equalIp, type Ip } from "../lib/address.ts";
import type { HeldLease } from "./directory.ts";
import { type Owner, sameHolder } from "./lease.ts";
import type { LeaseStore, Leases } from "./store.ts";

/** The result of a garbage collection. */
export interface GcResult {
  readonly released: readonly Ip[];
  /** One error for each lease that could not be removed. */
  readonly failures: readonly unknown[];
}

/** Releases every lease whose attachment is not in `valid` (CNI specification 1.1.0, GC), continuing after failures. */
export function collectGarbage(store: LeaseStore, valid: readonly Owner[]): GcResult {
  return releaseSelected(store, (leases) => selectUnlisted(leases.all(), valid));
}

/**
 * Returns the leases whose attachment is not in `valid`. A legacy lease has no interface name and is kept if its
 * container has any valid attachment.
 */
export function selectUnlisted(leases: readonly HeldLease[], valid: readonly Owner[]): HeldLease[] {
  const interfaces = new Map<string, Set<string>>();
  for (const { id, ifname } of valid) interfaces.set(id, (interfaces.get(id) ?? new Set()).add(ifname));
  return leases.filter(({ holder: { id, ifname } }) => {
    const names = interfaces.get(id);
    return names === undefined || (ifname !== undefined && !names.has(ifname));
  });
}

/** Releases each of the leases that still has the same holder, continuing after failures. */
export function releaseLeases(store: LeaseStore, held: readonly HeldLease[]): GcResult {
  const isStillHeld = (leases: Leases, { ip, holder }: HeldLease): boolean =>
    leases.of(holder.id).some((lease) => equalIp(lease.ip, ip) && sameHolder(lease.holder, holder));
  return releaseSelected(store, (leases) => held.filter((lease) => isStillHeld(leases, lease)));
}

function releaseSelected(store: LeaseStore, select: (leases: Leases) => readonly HeldLease[]): GcResult {
  const collected = store.lockedIfPresent((leases) => {
    const released: Ip[] = [];
    const failures: unknown[] = [];
    for (const lease of select(leases)) {
      try {
        leases.release(lease);
        released.push(lease.ip);
      } catch (error) {
        failures.push(error);
      }
    }
    return { released, failures };
  });
  return collected ?? { released: [], failures: [] };
}

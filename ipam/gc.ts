import type { Ip } from "../lib/address.ts";
import type { HeldLease } from "./directory.ts";
import type { Owner } from "./lease.ts";
import type { LeaseStore } from "./store.ts";

/** The result of a garbage collection. */
export interface GcResult {
  readonly released: readonly Ip[];
  /** One error for each lease that could not be removed. */
  readonly failures: readonly unknown[];
}

/**
 * Releases every lease whose attachment is not in `valid` (CNI specification 1.1.0, GC), continuing after failures. A
 * legacy lease has no interface name and is kept if its container has any valid attachment.
 */
export function collectGarbage(store: LeaseStore, valid: readonly Owner[]): GcResult {
  const interfaces = new Map<string, Set<string>>();
  for (const { id, ifname } of valid) interfaces.set(id, (interfaces.get(id) ?? new Set()).add(ifname));
  const isValid = ({ holder: { id, ifname } }: HeldLease) => {
    const names = interfaces.get(id);
    return names !== undefined && (ifname === undefined || names.has(ifname));
  };
  return releaseSelected(store, (leases) => leases.filter((lease) => !isValid(lease)));
}

/** Releases the leases that `select` returns while the lock is held, continuing after failures. */
export function releaseSelected(
  store: LeaseStore,
  select: (leases: readonly HeldLease[]) => readonly HeldLease[],
): GcResult {
  const collected = store.lockedIfPresent((leases) => {
    const released: Ip[] = [];
    const failures: unknown[] = [];
    for (const lease of select(leases.all())) {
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

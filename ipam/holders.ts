import type { Ip } from "../lib/address.ts";
import type { HeldLease } from "./directory.ts";

/** A container and how many addresses it holds. */
export interface HolderCount {
  readonly id: string;
  /** The container's name, if it is known and differs from the ID. */
  readonly name?: string;
  readonly addresses: number;
}

/** Number of holders to report, chosen to fit on one line. */
const MAX_HOLDERS = 3;

/**
 * Returns the three containers with the most addresses. If counts are equal, the container with the oldest lease comes
 * first. `writtenAt` returns a lease's Unix time in nanoseconds.
 */
export function findLargestHolders(
  leases: readonly HeldLease[],
  writtenAt: (ip: Ip) => bigint | undefined,
): readonly HolderCount[] {
  const held = new Map<string, Ip[]>();
  for (const { ip, holder } of leases) {
    held.getOrInsert(holder.id, []).push(ip);
  }
  const largest = [...held].sort(([, a], [, b]) => b.length - a.length);
  const threshold = largest[MAX_HOLDERS - 1]?.[1].length ?? 0;
  return largest
    .filter(([, ips]) => ips.length >= threshold)
    .map(([id, ips]) => ({ id, addresses: ips.length, since: oldestWriteTime(ips, writtenAt) }))
    .sort((a, b) => b.addresses - a.addresses || (a.since < b.since ? -1 : 1))
    .slice(0, MAX_HOLDERS)
    .map(({ id, addresses }) => ({ id, addresses }));
}

/** Formats holders as `web-1 (3 addresses), web-2 (2 addresses)`. Omits the counts if all are 1. */
export function formatHolders(holders: readonly HolderCount[]): string {
  if (holders.length === 0) return "no container holds an address";
  if (holders.every(({ addresses }) => addresses === 1)) {
    return `one address per container, oldest holders: ${holders.map(({ id, name = id }) => name).join(", ")}`;
  }
  const counts = holders.map(
    ({ id, name = id, addresses }) => `${name} (${addresses} ${addresses === 1 ? "address" : "addresses"})`,
  );
  return `largest holders: ${counts.join(", ")}`;
}

function oldestWriteTime(ips: readonly Ip[], writtenAt: (ip: Ip) => bigint | undefined): bigint {
  const [first = 0n] = ips.map((ip) => writtenAt(ip) ?? 0n).sort((a, b) => (a < b ? -1 : 1));
  return first;
}

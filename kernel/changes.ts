import type { Cancel } from "../lib/clock.ts";

const listeners = new Set<() => void>();

/**
 * Calls `listener` after each change by this process that can alter the fate of a forwarded packet: nftables
 * transactions, deletions of tracked connections, and operations on links and routes. It runs before the change
 * returns to its caller, covers all namespaces, and must not throw.
 */
export function onForwardingChange(listener: () => void): Cancel {
  listeners.add(listener);
  return () => listeners.delete(listener);
}

export function notifyForwardingChange(): void {
  for (const listener of listeners) listener();
}

import type { Cancel } from "../lib/clock.ts";

const listeners = new Set<() => void>();
let openTraces = 0;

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

/** Returns true while this process traces packets through netfilter. The start of a trace counts as a change. */
export function isTracing(): boolean {
  return openTraces > 0;
}

/** Call the result once, when the trace ends. */
export function announceTrace(): Cancel {
  openTraces++;
  notifyForwardingChange();
  return () => void openTraces--;
}

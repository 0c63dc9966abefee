import type { Hook, HookName } from "./hooks.ts";

// The positions of a capture's temporary chains, which surround those of hooks.ts and of other programs.

/** Surrounds the priorities of all other chains, except for the kernel's first and last hook functions. */
const EDGE_PRIORITY = 2_000_000_000;
/** The lowest priority that the kernel allows for a NAT chain. */
const FIRST_NAT_PRIORITY = -199;
/** The priorities of the iptables-legacy tables that can drop packets (linux/netfilter_ipv4.h). */
const LEGACY_PRIORITIES = { raw: -300, mangle: -150, filter: 0, security: 50 } as const;

export type LegacyTable = keyof typeof LEGACY_PRIORITIES;

export type TracePosition = { readonly hook: HookName; readonly device?: string } & (
  | { readonly position: "start" | "end" | "nat" }
  | { readonly position: "before-legacy" | "after-legacy"; readonly legacyTable: LegacyTable }
);

export function locateTraceHook(at: TracePosition): Hook {
  const type = at.position === "nat" ? "nat" : "filter";
  return { table: "dcos_trace_…", type, name: at.hook, priority: findPriority(at), device: at.device } as Hook;
}

function findPriority(at: TracePosition): number {
  switch (at.position) {
    case "start":
      return -EDGE_PRIORITY;
    case "end":
      return EDGE_PRIORITY;
    case "nat":
      return FIRST_NAT_PRIORITY;
    case "before-legacy":
      return LEGACY_PRIORITIES[at.legacyTable] - 1;
    case "after-legacy":
      return LEGACY_PRIORITIES[at.legacyTable] + 1;
  }
}

import { formatCount } from "../../lib/text/count.ts";

const MAX_NAMES = 4;

export const FLOW_CACHE_STATES = ["off", "idle", "active", "suspended", "unsupported", "failed"] as const;

/** In every state but `active`, all packets take the kernel's path. No state makes the node unhealthy. */
export interface FlowCacheReport {
  readonly state: (typeof FLOW_CACHE_STATES)[number];
  readonly connections: number;
  /** The peers for which the cache handles the tunnel's headers. Omitted if there are none. */
  readonly peers?: number;
  /** The cause of the states `suspended`, `unsupported` and `failed`. */
  readonly reason?: string;
}

/** `idle` means that the node has no containers. */
export interface ShortcutReport {
  readonly state: FlowCacheReport["state"];
  /** The networks with containers on this node whose packets take the shortcut, and those whose packets do not. */
  readonly networks: readonly string[];
  readonly excluded: readonly { readonly network: string; readonly reason: string }[];
  /** Set if the shortcut cannot run at all. */
  readonly reason?: string;
}

export const REJECTION_REASONS = ["untracked", "unreplied", "closing", "special", "path", "link", "full"] as const;
export type RejectionReason = (typeof REJECTION_REASONS)[number];

export const RELEASE_REASONS = ["idle", "closed", "reset", "changed", "link", "stopped"] as const;
export type ReleaseReason = (typeof RELEASE_REASONS)[number];

/** The packets that the cache forwarded. The VXLAN link counts only the received ones that its driver unpacked. */
export interface FlowCacheTraffic {
  sentPackets: number;
  sentBytes: number;
  receivedPackets: number;
  receivedBytes: number;
}

/** Totals since the agent started. */
export interface FlowCacheTotals {
  admissions: number;
  readonly rejections: Map<RejectionReason, number>;
  readonly releases: Map<ReleaseReason, number>;
  readonly traffic: FlowCacheTraffic;
  revocations: number;
}

export interface FlowCacheState {
  report(): FlowCacheReport;
  reportShortcut(): ShortcutReport;
  readonly totals: Readonly<FlowCacheTotals>;
}

/** The shortcut's report while the flow cache is off. */
export function reportStoppedShortcut(isWanted: boolean): ShortcutReport {
  const none = { networks: [], excluded: [] };
  return isWanted ? { state: "suspended", ...none, reason: "flow_cache is off" } : { state: "off", ...none };
}

export function createTraffic(): FlowCacheTraffic {
  return { sentPackets: 0, sentBytes: 0, receivedPackets: 0, receivedBytes: 0 };
}

export function createTotals(): FlowCacheTotals {
  return { admissions: 0, rejections: new Map(), releases: new Map(), traffic: createTraffic(), revocations: 0 };
}

export function formatFlowCacheReport({ state, connections, peers, reason }: FlowCacheReport): string {
  if (state === "active")
    return `active, ${formatCount(connections, "connection")}${peers ? `, ${formatCount(peers, "peer")}` : ""}`;
  return reason === undefined ? state : `${state}: ${reason}`;
}

export function formatShortcutReport({ state, networks, excluded, reason }: ShortcutReport): string {
  const byReason = [...Map.groupBy(excluded, (each) => each.reason)];
  const cause = reason ?? (networks.length === 0 && byReason.length === 1 ? byReason[0]?.[0] : undefined);
  if (cause !== undefined) return `${state}: ${cause}`;
  const exceptions = byReason.map(([why, each]) => `not on ${listNames(each.map(({ network }) => network))}: ${why}`);
  return [networks.length === 0 ? state : `${state} on ${listNames(networks)}`, ...exceptions].join("; ");
}

function listNames(names: readonly string[]): string {
  return names.length > MAX_NAMES ? formatCount(names.length, "network") : names.join(", ");
}

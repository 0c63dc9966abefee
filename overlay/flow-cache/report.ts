import { formatCount } from "../../lib/text/count.ts";

const MAX_NAMES = 4;

export const FLOW_CACHE_STATES = ["off", "idle", "active", "suspended", "unsupported", "failed"] as const;

/**
 * In every state but `active`, the kernel judges all packets. `idle` means that no container has the programs yet. No
 * state makes the node unhealthy.
 */
export interface FlowCacheReport {
  readonly state: (typeof FLOW_CACHE_STATES)[number];
  /** The connections that can have leases. */
  readonly connections: number;
  /** The peers for which the cache handles the VXLAN headers. Omitted if there are none. */
  readonly peers?: number;
  /** Set if the cache cannot run at all. */
  readonly reason?: string;
}

export interface NetworksReport extends Pick<FlowCacheReport, "state" | "reason"> {
  /** The networks with containers on this node whose packets the cache takes, and those whose packets it does not. */
  readonly networks: readonly string[];
  readonly excluded: readonly { readonly network: string; readonly reason: string }[];
}

export const REJECTION_REASONS = ["untracked", "unreplied", "closing", "special", "full"] as const;
export type RejectionReason = (typeof REJECTION_REASONS)[number];

export const RELEASE_REASONS = ["idle", "closed", "reset", "changed", "stopped"] as const;
export type ReleaseReason = (typeof RELEASE_REASONS)[number];

/** The packets that have bypassed the VXLAN driver, and therefore its counters. */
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
  /** The traffic that has bypassed netfilter. */
  packets: number;
  bytes: number;
}

export interface FlowCacheState {
  report(): FlowCacheReport;
  reportNetworks(): NetworksReport;
  readonly totals: Readonly<FlowCacheTotals>;
}

export function createTraffic(): FlowCacheTraffic {
  return { sentPackets: 0, sentBytes: 0, receivedPackets: 0, receivedBytes: 0 };
}

export function createTotals(): FlowCacheTotals {
  return {
    admissions: 0,
    rejections: new Map(),
    releases: new Map(),
    traffic: createTraffic(),
    revocations: 0,
    packets: 0,
    bytes: 0,
  };
}

export function formatFlowCacheReport({ state, networks, excluded, reason }: NetworksReport): string {
  const byReason = [...Map.groupBy(excluded, (each) => each.reason)];
  const cause = reason ?? (networks.length === 0 && byReason.length === 1 ? byReason[0]?.[0] : undefined);
  if (cause !== undefined) return `${state}: ${cause}`;
  const exceptions = byReason.map(([why, each]) => `not on ${listNames(each.map(({ network }) => network))}: ${why}`);
  return [networks.length === 0 ? state : `${state} on ${listNames(networks)}`, ...exceptions].join("; ");
}

function listNames(names: readonly string[]): string {
  return names.length > MAX_NAMES ? formatCount(names.length, "network") : names.join(", ");
}

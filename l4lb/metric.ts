/** Virtual IP statistics since the agent started, for the metrics endpoint and `dcos-net status`. */
export interface VipMetrics {
  /** Full reconciliation passes. */
  passes: number;
  /** Passes that failed or had a change rejected. */
  failedPasses: number;
  /** Service changes that the kernel accepted. */
  changes: number;
  /** Services and shared objects restored after drift. */
  repairs: number;
  /** Changes that the kernel rejected. */
  refusals: number;
  /** Durations of the last batch of changes and the last full pass. */
  lastChangeMs: number;
  lastPassMs: number;
  /** The latest and maximum delay between receiving an update and applying it to the kernel. */
  lastDelayMs: number;
  longestDelayMs: number;
  /** Services that are out of sync because a change was rejected. */
  pending: number;
}

export function newVipMetrics(): VipMetrics {
  return {
    passes: 0,
    failedPasses: 0,
    changes: 0,
    repairs: 0,
    refusals: 0,
    lastChangeMs: 0,
    lastPassMs: 0,
    lastDelayMs: 0,
    longestDelayMs: 0,
    pending: 0,
  };
}

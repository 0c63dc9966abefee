/** Statistics for one load balancer since the agent started, shown in metrics and by `dcos-net l7 ls`. */
export interface BalancerMetrics {
  /** Server changes applied through the runtime API. */
  changes: number;
  /** Map updates applied through the runtime API. */
  routeChanges: number;
  /** Attempted reloads. */
  reloads: number;
  failedReloads: number;
  /** Backends whose servers were repaired after drift. */
  repairs: number;
  /** Time from receiving a task update to applying it in HAProxy. */
  lastDelayMs: number;
  longestDelayMs: number;
}

export function newBalancerMetrics(): BalancerMetrics {
  return { changes: 0, routeChanges: 0, reloads: 0, failedReloads: 0, repairs: 0, lastDelayMs: 0, longestDelayMs: 0 };
}

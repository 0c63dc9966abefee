import type { Row } from "../row.ts";

export interface BalancerObservations {
  readonly balancers?: readonly BalancerSeen[];
}

export interface BalancerSeen {
  readonly pool: string;
  /** Why its HAProxy isn't as it should be. */
  readonly problem?: string;
  /** What labels or documents ask for and isn't served so; the first of them. */
  readonly refused: readonly { readonly object: string; readonly cause: string; readonly remedy: string }[];
}

/** Balancers of layer 7. */
export const BALANCER_ROWS: readonly Row<BalancerObservations>[] = [
  {
    kind: "l7-failing",
    severity: "failing",
    *find({ balancers = [] }) {
      for (const { pool, problem } of balancers) {
        if (problem === undefined) continue;
        yield {
          object: `pool ${pool}`,
          cause: problem,
          remedy: "see what HAProxy says: `journalctl -t haproxy -n 20`",
          impact: "tasks that are new get no requests, and those that have ended may get some",
        };
      }
    },
  },
  {
    kind: "l7-refused",
    severity: "degraded",
    *find({ balancers = [] }) {
      for (const { refused } of balancers) {
        for (const { object, cause, remedy } of refused) yield { object, cause, remedy };
      }
    },
  },
];

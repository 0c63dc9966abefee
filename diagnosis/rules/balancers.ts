import { subjectsOf } from "../finding.ts";
import type { DiagnosisRule } from "../rule.ts";

export interface BalancerObservations {
  readonly balancers?: readonly ObservedBalancer[];
}

export interface ObservedBalancer {
  readonly pool: string;
  /** The HAProxy reconciliation error, if any. */
  readonly problem?: string;
  /** The first few backends that have tasks but cannot serve requests. */
  readonly outages?: readonly {
    readonly backend: string;
    readonly cause: string;
    readonly hostnames?: readonly string[];
  }[];
  /** The first few labels or pool settings that could not be applied. */
  readonly refused: readonly { readonly object: string; readonly cause: string; readonly remedy: string }[];
}

/** Rules for layer 7 load balancers. */
export const BALANCER_RULES: readonly DiagnosisRule<BalancerObservations>[] = [
  {
    kind: "l7-failing",
    severity: "failing",
    *find({ balancers = [] }) {
      for (const { pool, problem } of balancers) {
        if (problem === undefined) continue;
        yield {
          object: `pool ${pool}`,
          cause: problem,
          remedy: "check the HAProxy log: `journalctl -t haproxy -n 20`",
          impact: "new tasks receive no requests, and requests may be sent to stopped tasks",
        };
      }
    },
  },
  {
    kind: "l7-backend-down",
    severity: "degraded",
    area: "application",
    *find({ balancers = [] }) {
      for (const { pool, outages = [] } of balancers) {
        for (const { backend, cause, hostnames = [] } of outages) {
          yield {
            object: `service ${backend} in pool ${pool}`,
            subjects: subjectsOf("hostname", ...hostnames),
            cause,
            remedy: "check the application and its health check; `dcos-net l7 ls` lists the state of each task",
            impact: "requests for the service fail",
          };
        }
      }
    },
  },
  {
    kind: "l7-refused",
    severity: "degraded",
    area: "application",
    *find({ balancers = [] }) {
      for (const { refused } of balancers) {
        for (const { object, cause, remedy } of refused) yield { object, cause, remedy, subjects: [] };
      }
    },
  },
];

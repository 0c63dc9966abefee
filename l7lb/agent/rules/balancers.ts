import { describeRefusal, type Refusal } from "../../../agent/contracts/refusals.ts";
import { subjectsOf } from "../../../agent/health/finding.ts";
import type { DiagnosisRule } from "../../../agent/health/rule.ts";
import { NODE_PEER_HINT } from "../../../lib/text/policies.ts";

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
    /** Set if an operator has drained one of the tasks. */
    readonly isDrained?: boolean;
    /** Set if network policies refuse HAProxy at every task. */
    readonly refusal?: Refusal;
  }[];
  /** The first few servers without a health check to which HAProxy cannot connect. */
  readonly unreachable?: readonly {
    readonly backend: string;
    readonly task: string;
    readonly endpoint: string;
    /** An errno name or `no answer`. */
    readonly error: string;
    readonly hostnames: readonly string[];
    readonly refusal?: Refusal;
  }[];
  /** The number of problems that the three lists leave out. */
  readonly omitted?: number;
  /** The first few labels or pool settings that could not be applied. */
  readonly refused: readonly {
    readonly object: string;
    readonly cause: string;
    readonly remedy: string;
    /** True if a port is closed because the load balancer cannot enforce a rule that may restrict access. */
    readonly isBlocked?: boolean;
  }[];
}

/** Rules for layer 7 load balancers. */
export const BALANCER_RULES: readonly DiagnosisRule<BalancerObservations>[] = [
  {
    kind: "l7-failing",
    severity: "failing",
    isOwnFailure: true,
    *find({ balancers = [] }) {
      for (const { pool, problem } of balancers) {
        if (problem === undefined) continue;
        yield {
          object: `pool ${pool}`,
          cause: problem,
          // HAProxy logs nothing if it cannot be started.
          remedy: "check the logs of the agent and HAProxy: `journalctl -t dcos-net -t haproxy -n 50`",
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
        for (const { backend, cause, hostnames = [], isDrained, refusal } of outages) {
          yield {
            object: `service ${backend} in pool ${pool}`,
            subjects: subjectsOf("hostname", ...hostnames),
            cause,
            remedy: isDrained
              ? "list the drains with `dcos-net drain ls`, and cancel one with `dcos-net drain task SERVICE --off` or `dcos-net drain node NODE --off`"
              : "check the application and its health check; `dcos-net l7 ls` lists the state of each task",
            impact: "requests for the service fail",
            ...(refusal && describeBlockedBalancer(refusal)),
          };
        }
      }
    },
  },
  {
    kind: "l7-backend-unreachable",
    severity: "degraded",
    *find({ balancers = [] }) {
      for (const { pool, unreachable = [] } of balancers) {
        for (const { backend, task, endpoint, error, hostnames, refusal } of unreachable) {
          const isRefused = error === "ECONNREFUSED";
          yield {
            object: `server ${endpoint} of service ${backend} in pool ${pool}`,
            area: isRefused ? "application" : "network",
            subjects: [...subjectsOf("task", task), ...subjectsOf("hostname", ...hostnames)],
            cause: `HAProxy cannot connect to task ${task}: ${isRefused ? "the connection is refused" : error}`,
            remedy: `find the cause with \`dcos-net trace ${endpoint.startsWith("[") ? `'${endpoint}'` : endpoint}\`; add a health check, so that HAProxy avoids unreachable tasks`,
            impact: "requests for the service are slow or fail",
            ...(refusal ? describeBlockedBalancer(refusal) : { isSymptom: true }),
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
      for (const { pool, refused, omitted } of balancers) {
        for (const { object, cause, remedy, isBlocked } of refused) {
          const outage = { severity: "failing", impact: "clients cannot reach the application's port" } as const;
          yield { object, cause, remedy, subjects: [], ...(isBlocked && outage) };
        }
        if (omitted === undefined) continue;
        const cause = `and ${omitted} more ${omitted === 1 ? "problem" : "problems"}`;
        yield { object: `pool ${pool}`, cause, remedy: "list all of them with `dcos-net l7 ls`", subjects: [] };
      }
    },
  },
];

function describeBlockedBalancer(refusal: Refusal): ReturnType<typeof describeRefusal> {
  const described = describeRefusal(refusal, "requests fail: HAProxy is refused");
  return { ...described, remedy: `${NODE_PEER_HINT}; ${described.remedy}` };
}

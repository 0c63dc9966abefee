import type { SelectedService } from "../../../agent/contracts/selected-services.ts";
import type { DiagnosisRule } from "../../../agent/health/rule.ts";
import { formatList, truncateList } from "../../../lib/log.ts";

const MAX_SHOWN = 5;

export interface PolicyObservations {
  readonly policy?: PolicyObservation | undefined;
}

export interface PolicyObservation {
  /** The number of policies in each mode. */
  readonly policies: { readonly enforce: number; readonly audit: number };
  readonly nodes: readonly ObservedEnforcement[];
  /** The selected services that do not run, although their group does. */
  readonly absentServices?: readonly SelectedService[];
}

export interface ObservedEnforcement {
  readonly name: string;
  readonly state: string;
  readonly problem?: { readonly cause: string; readonly remedy: string };
  /** Set if the node fell behind so recently that the change may still be in transit. */
  readonly isRecent?: boolean;
  readonly isEscaped?: boolean;
}

export const POLICY_RULES: readonly DiagnosisRule<PolicyObservations>[] = [
  {
    kind: "policy-unmatched",
    // The service may only be stopped.
    severity: "notice",
    area: "application",
    *find({ policy }) {
      for (const [name, absent] of Map.groupBy(policy?.absentServices ?? [], (each) => each.policy)) {
        yield {
          object: `policy ${name}`,
          cause: `no running task has the service ${formatList(absent.map(({ service }) => service))}, although its group runs`,
          remedy:
            "if the service was renamed, the policy no longer protects it; find the new name with `dcos-net ps`, and update the policy",
        };
      }
    },
  },
  // The cause is a workload, which must not make every node of the cluster unhealthy.
  {
    ...reportNodes(
      "policy-escaped",
      ({ isEscaped }) => isEscaped === true,
      "connections that the policy forbids can succeed",
    ),
    severity: "failing",
    area: "application",
  },
  reportNodes("policy-failed", ({ state, isEscaped }) => state === "failed" && !isEscaped),
  reportNodes("policy-behind", ({ state, isRecent }) => state === "behind" && !isRecent),
  reportNodes("policy-unsupported", ({ state }) => state === "dcos-mode"),
];

/** Returns a rule that yields one finding for all nodes that have the same problem. */
function reportNodes(
  kind: string,
  isAffected: (node: ObservedEnforcement) => boolean,
  impact?: string,
): DiagnosisRule<PolicyObservations> {
  return {
    kind,
    severity: "degraded",
    *find({ policy }) {
      const affected = policy?.nodes.filter(isAffected) ?? [];
      const groups = [...Map.groupBy(affected, ({ problem }) => problem?.cause).values()];
      for (const nodes of groups.slice(0, MAX_SHOWN)) {
        const problem = nodes[0]?.problem;
        if (problem === undefined) continue;
        const names = truncateList(
          nodes.map(({ name }) => name),
          MAX_SHOWN,
        );
        yield {
          object: `network policy on ${nodes.length === 1 ? "node" : "nodes"} ${names.join(", ")}`,
          cause: `not enforced: ${problem.cause}`,
          remedy: problem.remedy,
          ...(impact !== undefined && { impact }),
        };
      }
    },
  };
}

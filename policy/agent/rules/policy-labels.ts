import { subjectsOf } from "../../../agent/health/finding.ts";
import type { DiagnosisRule } from "../../../agent/health/rule.ts";
import { formatList } from "../../../lib/log.ts";

const MAX_SHOWN = 5;

export interface PolicyLabelObservations {
  /** The local tasks whose labels exceed the limits. Undefined while the cluster has no policy. */
  readonly truncatedLabels?: readonly string[] | undefined;
}

export const POLICY_LABEL_RULES: readonly DiagnosisRule<PolicyLabelObservations>[] = [
  {
    kind: "policy-labels",
    severity: "degraded",
    area: "application",
    *find({ truncatedLabels: tasks = [] }) {
      if (tasks.length === 0) return;
      yield {
        object: `${tasks.length === 1 ? "task" : "tasks"} ${formatList(tasks, MAX_SHOWN)}`,
        subjects: subjectsOf("task", ...tasks.slice(0, MAX_SHOWN)),
        cause: "some labels or groups exceed the limits, so network policies cannot select by them",
        remedy:
          "use at most 64 labels with 2,048 characters in total, and at most 16 groups; until then, the labels with the longest names and the last groups are omitted",
      };
    },
  },
];

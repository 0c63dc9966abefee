import { truncateList } from "../../lib/log.ts";
import { subjectsOf } from "../finding.ts";
import type { DiagnosisRule } from "../rule.ts";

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
        object: `${tasks.length === 1 ? "task" : "tasks"} ${truncateList(tasks, MAX_SHOWN).join(", ")}`,
        subjects: subjectsOf("task", ...tasks.slice(0, MAX_SHOWN)),
        cause: "some labels or groups exceed the limits, so network policies cannot select by them",
        remedy: "run `dcos-net task show NAME` to see the labels that are kept, and remove or shorten the others",
      };
    },
  },
];

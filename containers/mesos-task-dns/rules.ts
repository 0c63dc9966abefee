import type { DiagnosisRule } from "../../agent/health/rule.ts";
import { StateSlot } from "../../agent/http/state-slot.ts";

export interface MesosTaskDnsObservations {
  /** The error with which the Mesos agent refuses to list its flags. */
  readonly mesosFlagsRefusal?: string | undefined;
}

export const MESOS_TASK_DNS_RULES: readonly DiagnosisRule<MesosTaskDnsObservations>[] = [
  {
    kind: "mesos-flags-refused",
    severity: "notice",
    *find({ mesosFlagsRefusal }) {
      if (mesosFlagsRefusal === undefined) return;
      yield {
        object: "name servers of Mesos tasks",
        cause: `dcos-net cannot check whether the Mesos agent has --default_container_dns: ${mesosFlagsRefusal}`,
        remedy:
          "grant view_flags to the principal in mesos_token_file, or run `dcos-net config set mesos_task_dns off`",
      };
    },
  },
];

export const FLAGS_REFUSAL_STATE = new StateSlot<string>("mesos-task-dns");

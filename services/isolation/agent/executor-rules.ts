import type { MesosContainerObservations } from "../../../agent/contracts/containers.ts";
import type { DiagnosisRule } from "../../../agent/health/rule.ts";
import { EXECUTOR_REMEDY } from "../../../lib/dcos/mesos-agent-port.ts";
import { formatList } from "../../../lib/log.ts";
import { formatDenialsCommand, formatPolicyNames } from "../../../lib/text/policies.ts";

const MAX_NAMES_SHOWN = 5;

export const MESOS_EXECUTOR_RULES: readonly DiagnosisRule<MesosContainerObservations>[] = [
  {
    kind: "mesos-executor-refused",
    // Any container can cause this finding with one packet, and the refusal may be intended.
    severity: "notice",
    area: "application",
    *find({ blockedMesosAgent, deniedExecutors = [], executorPolicies: policies = [] }) {
      if (blockedMesosAgent !== undefined) {
        yield {
          object: `Mesos agent ${blockedMesosAgent}`,
          cause: "an executor or another client on an isolated or internal network was recently refused",
          remedy: EXECUTOR_REMEDY,
          impact: "Mesos tasks whose executors register over the network cannot start on these networks",
        };
      }
      if (deniedExecutors.length > 0) {
        yield {
          object: `executor of ${formatList(deniedExecutors, MAX_NAMES_SHOWN)}`,
          cause: `egress ${formatPolicyNames(policies)} recently refused a connection to the Mesos agent`,
          remedy: `${EXECUTOR_REMEDY}; list the denials with ${formatDenialsCommand(policies)}`,
          policies,
          impact: "an executor that cannot reach its Mesos agent can neither report nor stop its task",
        };
      }
    },
  },
];

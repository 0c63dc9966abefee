import type { MesosContainerObservations } from "../../../../agent/contracts/containers.ts";
import type { MesosSetupObservations } from "../../../../containers/mesos-setup/rules.ts";
import type { MesosTaskDnsObservations } from "../../../../containers/mesos-task-dns/rules.ts";
import type { IsolationObservations } from "../../../../services/isolation/agent/rules.ts";

export type IsolationExample = IsolationObservations & MesosContainerObservations;

/** The examples for the findings about isolation and Mesos containers, by kind. */
export const ISOLATION_EXAMPLES = {
  "isolation-unenforced": [{ isolation: { dcosNodes: ["node-c"], mixedVips: [] } }],
  "mesos-agent-flags": [
    {
      wrongMesosFlags: [
        {
          flag: "network_cni_config_dir",
          wanted: "/etc/cni/mesos.d",
          problem: "is /etc/cni/net.d, which has regular files instead of links",
          impact: "Clusterd ends each Docker task on an overlay with status 137",
        },
      ],
    },
  ],
  "mesos-flags-refused": [{ mesosFlagsRefusal: "HTTP 403" }],
  "mesos-executor-refused": [
    { blockedMesosAgent: "10.0.0.5:5051" },
    { deniedExecutors: ["web.marathon"], executorPolicies: ["web"] },
  ],
  "isolation-mixed-vip": [
    { isolation: { dcosNodes: [], mixedVips: [{ vip: "tcp db.shop:5432", overlays: ["payments"] }] } },
  ],
} satisfies Record<string, readonly (IsolationExample & MesosTaskDnsObservations & MesosSetupObservations)[]>;

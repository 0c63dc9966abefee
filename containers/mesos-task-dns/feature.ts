import { choice } from "../../agent/config/kinds.ts";
import type { Feature } from "../../agent/feature.ts";
import { listUsableNameServers } from "../../cluster/networks/name-servers.ts";
import { mesosTaskDnsPath } from "../../cni/mesos-task-dns-file.ts";
import { FLAGS_REFUSAL_STATE, MESOS_TASK_DNS_RULES } from "./rules.ts";

const SETTINGS = {
  mesos_task_dns: choice(["on", "checked", "off"], "on", {
    doc: "Give Mesos tasks the node's DNS server; with `checked`, only if no conflict is possible.",
  }),
};

declare module "../../agent/config/schema.ts" {
  interface Schema extends Readonly<typeof SETTINGS> {}
}

/** Passes the name servers for Mesos tasks to the CNI plugin. */
export const mesosTaskDnsFeature: Feature = {
  name: "mesos-task-dns",
  needs: ["containers"],
  settings: SETTINGS,
  isEnabled: (config) => config.mesos_task_dns !== "off" && listUsableNameServers(config).length > 0,
  start: async (context) => new (await import("./start.ts")).RunningMesosTaskDns(context),
  disable: async ({ config, files }) => void files.remove(mesosTaskDnsPath(config.state_dir)),
  findings: {
    rules: MESOS_TASK_DNS_RULES,
    observe: (state) => ({ mesosFlagsRefusal: FLAGS_REFUSAL_STATE.read(state) }),
  },
};

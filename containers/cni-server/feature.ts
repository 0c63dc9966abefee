import { choice } from "../../agent/config/kinds.ts";
import type { Feature, FeatureFindings } from "../../agent/feature.ts";
import { counter, labelled, type Metric } from "../../agent/http/metric.ts";
import { StateSlot } from "../../agent/http/state-slot.ts";
import { CHILD_LISTENERS } from "../../agent/listeners/feature.ts";
import { CNI_SERVER_RULES, type CniServerObservations, type CniServerReport } from "./rules.ts";
import { isCniServerEnabled, spawnCniServer } from "./start.ts";
import { CniServerSupervisor } from "./supervisor.ts";

export const CNI_SERVER_STATE = new StateSlot<CniServerReport>("cni_server");

const SETTINGS = {
  cni_server: choice(["on", "off"], "on", {
    doc:
      "Handle CNI plugin calls in a persistent process, which is faster than starting one per call. Requires " +
      "the default run_dir.",
    inDcosMode: { values: ["off"], reason: "Mesos uses the CNI plugins of DC/OS" },
  }),
};

declare module "../../agent/config/schema.ts" {
  interface Schema extends Readonly<typeof SETTINGS> {}
}

const METRICS: readonly Metric[] = [
  labelled(
    "counter",
    "dcos_net_cni_server_calls_total",
    "outcome",
    "Number of calls to the CNI server (served, declined or other_mount_namespace).",
    ({ state }) => Object.entries(CNI_SERVER_STATE.read(state)?.status?.calls ?? {}),
  ),
  counter(
    "dcos_net_cni_server_restarts_total",
    "Number of times that the agent replaced a failed CNI server.",
    ({ state }) => CNI_SERVER_STATE.read(state)?.restarts ?? 0,
  ),
];

const FINDINGS: FeatureFindings<CniServerObservations> = {
  rules: CNI_SERVER_RULES,
  observe: (state) => ({ cniServer: CNI_SERVER_STATE.read(state) }),
};

/**
 * The CNI server: a child process that executes the CNI calls that the relay (cni/relay/relay.c) forwards to it. The
 * server exits with the agent, so this feature has no managed resources.
 */
export const cniServerFeature: Feature = {
  name: "cni_server",
  settings: SETTINGS,
  isEnabled: isCniServerEnabled,
  async start({ retries, clock, log }) {
    const supervisor = new CniServerSupervisor({ spawn: spawnCniServer, retries, clock, log });
    return { state: CNI_SERVER_STATE.provide(() => supervisor.report()), stop: () => supervisor.stop() };
  },
  // The plugin directory needs the same conversion for releases with and without this feature.
  metrics: METRICS,
  findings: FINDINGS,
  extensions: [CHILD_LISTENERS.add((state) => CNI_SERVER_STATE.read(state)?.status?.listener)],
  commands: () => require("../cli/commands.ts") as typeof import("../cli/commands.ts"),
};

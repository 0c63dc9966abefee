import type { Feature, FeatureFindings } from "../../agent/feature.ts";
import { counter, type Metric } from "../../agent/http/metric.ts";
import { CNI_SERVER_RULES, type CniServerObservations } from "./rules.ts";
import { isCniServerEnabled, spawnCniServer } from "./start.ts";
import { CniServerSupervisor } from "./supervisor.ts";

const METRICS: readonly Metric[] = [
  {
    name: "dcos_net_cni_server_calls_total",
    type: "counter",
    help: "Number of calls to the CNI server (served, declined or other_mount_namespace).",
    labels: ["outcome"],
    read: ({ state }) =>
      Object.entries(state.cniServer()?.status?.calls ?? {}).map(([outcome, value]) => ({
        labels: { outcome },
        value,
      })),
  },
  counter(
    "dcos_net_cni_server_restarts_total",
    "Number of times that the agent replaced a failed CNI server.",
    ({ state }) => state.cniServer()?.restarts ?? 0,
  ),
];

const FINDINGS: FeatureFindings<CniServerObservations> = {
  rules: CNI_SERVER_RULES,
  observe: (state) => ({ cniServer: state.cniServer() }),
};

/**
 * The CNI server: a child process that executes the CNI calls that the relay (cni/relay/relay.c) forwards to it. The
 * server exits with the agent, so this feature has no managed resources.
 */
export const cniServerFeature: Feature = {
  name: "cni_server",
  since: "a5a9f4e",
  isEnabled: isCniServerEnabled,
  async start({ retries, clock, log }) {
    const supervisor = new CniServerSupervisor({ spawn: spawnCniServer, retries, clock, log });
    return { state: { cniServer: () => supervisor.report() }, stop: () => supervisor.stop() };
  },
  metrics: METRICS,
  findings: FINDINGS,
};

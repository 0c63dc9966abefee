import { type ListenerReport, reportListeners } from "../../lib/listeners/stats.ts";
import { ExtensionPoint } from "../extension-point.ts";
import type { Feature, FeatureFindings } from "../feature.ts";
import { LISTENER_RULES, type ListenerObservations } from "../health/rules/listeners.ts";
import type { Metric } from "../http/metric.ts";
import type { ApiState } from "../http/state.ts";
import { StateSlot } from "../http/state-slot.ts";

export const LISTENER_STATE = new StateSlot<readonly ListenerReport[]>("listeners");

/** Reports on the listeners of other processes than the agent. */
export const CHILD_LISTENERS = new ExtensionPoint<
  (state: ApiState) => ListenerReport | readonly ListenerReport[] | undefined
>();

const METRICS: readonly Metric[] = [
  {
    name: "dcos_net_listener_connections",
    type: "gauge",
    help: "Number of open connections.",
    labels: ["listener"],
    read: ({ state }) => listReports(state).map(({ listener, open }) => ({ labels: { listener }, value: open })),
  },
  {
    name: "dcos_net_listener_dropped_connections_total",
    type: "counter",
    help: "Number of connections closed by a limit (client_quota, total_limit or handshake_timeout).",
    labels: ["listener", "reason"],
    read: ({ state }) =>
      listReports(state).flatMap(({ listener, dropped }) =>
        Object.entries(dropped).map(([reason, value]) => ({ labels: { listener, reason }, value })),
      ),
  },
];

const FINDINGS: FeatureFindings<ListenerObservations> = {
  rules: LISTENER_RULES,
  observe: (state) => ({ listeners: listReports(state) }),
};

/** Reports on the connection limits of all listeners. */
export const listenersFeature: Feature = {
  name: "listeners",
  start: async ({ clock }) => ({ state: { ...LISTENER_STATE.provide(() => reportListeners(clock.monotonic())) } }),
  metrics: METRICS,
  findings: FINDINGS,
};

function listReports(state: ApiState): readonly ListenerReport[] {
  const children = CHILD_LISTENERS.list(state.features).flatMap((read) => read(state) ?? []);
  return [...(LISTENER_STATE.read(state) ?? []), ...children];
}

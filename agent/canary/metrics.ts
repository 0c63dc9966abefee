import { labelled, type Metric } from "../../api/metric.ts";

export const CANARY_METRICS: readonly Metric[] = [
  labelled(
    "gauge",
    "dcos_net_canary_up",
    "check",
    "1 if traffic verified the path, 0 if the check fails. A path that is not checked has no sample.",
    ({ state }) =>
      (state.canary?.()?.report().checks ?? [])
        .filter((check) => check.state !== "not-checked")
        .map((check) => [check.kind, Number(check.state === "verified")] as const),
  ),
  {
    name: "dcos_net_canary_attempts_total",
    type: "counter",
    help: "Number of canary probes by result (passed or failed).",
    labels: ["check", "result"],
    read: ({ state }) =>
      [...(state.canary?.()?.attempts() ?? [])].flatMap(([check, counts]) =>
        Object.entries(counts).map(([result, value]) => ({ labels: { check, result }, value })),
      ),
  },
];

import { inTurns } from "../lib/turns.ts";
import type { Metric, MetricSources, Sample } from "./metric.ts";
import { FACT_METRICS, GOSSIP_METRICS } from "../agent/cluster/metrics.ts";
import { DIAGNOSIS_METRICS } from "../agent/diagnosis/metrics.ts";
import { DNS_METRICS } from "../agent/dns/metrics.ts";
import { L7_METRICS } from "../agent/l7lb/metrics.ts";
import { LEADER_METRICS, OVERLAY_METRICS } from "../agent/overlay/metrics.ts";
import { PROCESS_METRICS } from "../agent/api/metrics.ts";
import { TLS_METRICS } from "../agent/l7lb/tls-metrics.ts";
import { VIP_METRICS } from "../agent/l4lb/metrics.ts";

/** Every metric there is. */
export const METRICS: readonly Metric[] = [
  ...DIAGNOSIS_METRICS,
  ...GOSSIP_METRICS,
  ...FACT_METRICS,
  ...OVERLAY_METRICS,
  ...LEADER_METRICS,
  ...VIP_METRICS,
  ...TLS_METRICS,
  ...L7_METRICS,
  ...DNS_METRICS,
  ...PROCESS_METRICS,
];

/** Prometheus' text format, which {@link MetricsPage} has. */
export const METRICS_TYPE = "text/plain; version=0.0.4; charset=utf-8";

/** The page that Prometheus reads. */
export interface MetricsPage {
  /** The page as of now: all values are counted elsewhere, and read whenever it is asked for, in turns. */
  readonly render: () => Promise<string>;
}

export function metricsPage(sources: MetricSources): MetricsPage {
  return {
    async render() {
      const sections: string[] = [];
      await inTurns(METRICS, (metric) => sections.push(section(metric, sources)));
      return sections.join("\n");
    },
  };
}

/** A metric in the text format (prometheus.io/docs/instrumenting/exposition_formats). */
function section({ name, type, help, read }: Metric, sources: MetricSources): string {
  const samples = Array.from(
    read(sources),
    (sample) => `${name}${sample.suffix ?? ""}${labelsOf(sample)} ${sample.value}\n`,
  );
  return `# HELP ${name} ${help}\n# TYPE ${name} ${type}\n${samples.join("")}`;
}

function labelsOf({ labels }: Sample): string {
  const pairs = Object.entries(labels).map(([label, value]) => `${label}="${escaped(value)}"`);
  return pairs.length === 0 ? "" : `{${pairs.join(",")}}`;
}

function escaped(value: string): string {
  return value.replaceAll("\\", "\\\\").replaceAll("\n", "\\n").replaceAll('"', '\\"');
}

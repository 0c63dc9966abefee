import { inTurns } from "../lib/turns.ts";
import type { Metric, MetricSources, Sample } from "./metric.ts";

/** Prometheus' text format, which {@link MetricsPage} has. */
export const METRICS_TYPE = "text/plain; version=0.0.4; charset=utf-8";

/** The page that Prometheus reads. */
export interface MetricsPage {
  /** The page as of now: all values are counted elsewhere, and read whenever it is asked for, in turns. */
  readonly render: () => Promise<string>;
}

export function metricsPage(metrics: readonly Metric[], sources: MetricSources): MetricsPage {
  return {
    async render() {
      const sections: string[] = [];
      await inTurns(metrics, (metric) => sections.push(section(metric, sources)));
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

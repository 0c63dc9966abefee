import { expect } from "chai";
import { Counter, Gauge, Histogram as PrometheusHistogram, Registry } from "prom-client";
import { createLoopDelayHistogram } from "../../../../agent/http/loop-delay.ts";
import { createMetricsPage, METRICS_TYPE } from "../../../../agent/http/metrics.ts";
import { RequestCounter } from "../../../../agent/http/traffic.ts";
import { register } from "../../../../cluster/allocation/register.ts";
import { buildRegistry, createDraft } from "../../../../cluster/allocation/registry.ts";
import { Histogram } from "../../../../lib/collections/histogram.ts";
import { member, type SampleState, sampleState } from "../../../support/agent/api-state.ts";
import { METRICS } from "../../../support/agent/features.ts";
import { sampleTask, statusFact, taskFact } from "../../../support/cluster/facts.ts";
import { dnsState } from "../../../support/dns/state.ts";
import { network, node } from "../../cluster/allocation/fixture.ts";

/** Parses the output into a map from series to value. */
async function render(sample: SampleState, traffic = new RequestCounter()): Promise<Map<string, number>> {
  const text = await createMetricsPage(METRICS, {
    state: sample.state,
    traffic,
    loopDelays: createLoopDelayHistogram(),
  }).render();
  const lines = text.split("\n").filter((line) => line !== "" && !line.startsWith("#"));
  return new Map(
    lines.map((line) => {
      const space = line.lastIndexOf(" ");
      return [line.slice(0, space), Number(line.slice(space + 1))];
    }),
  );
}

describe("GET /metrics", () => {
  it("counts members by status, including zero counts", async () => {
    const sample = sampleState();
    sample.members.push(member("a"), member("b", "unreachable"), member("c", "forgotten"));
    const page = await render(sample);
    const shown = [...page].filter(([name]) => name.startsWith("dcos_net_gossip_members"));
    expect(Object.fromEntries(shown)).to.deep.equal({
      'dcos_net_gossip_members{status="alive"}': 2,
      'dcos_net_gossip_members{status="remembered"}': 0,
      'dcos_net_gossip_members{status="unreachable"}': 1,
      'dcos_net_gossip_members{status="left"}': 0,
    });
  });

  it("reports gossip, fact, source and overlay metrics", async () => {
    const used = process.cpuUsage();
    const sample = sampleState();
    sample.learn(taskFact("m1", sampleTask()), statusFact("m1", "dcos"));
    sample.sources.push({ name: "file", tasks: 4, problem: "no such directory" });
    const page = await render(sample);
    for (const [name, value] of [
      ['dcos_net_gossip_datagrams_total{direction="sent"}', 11],
      ['dcos_net_gossip_bytes_total{direction="received"}', 1300],
      ['dcos_net_gossip_dropped_packets_total{reason="foreign"}', 3],
      ["dcos_net_gossip_settled", 1],
      ['dcos_net_facts{kind="workload"}', 1],
      ['dcos_net_facts{kind="task"}', 1],
      ['dcos_net_facts_refused_total{reason="limit"}', 10],
      ['dcos_net_tasks{state="running"}', 1],
      ['dcos_net_tasks{state="killing"}', 0],
      ['dcos_net_source_up{source="file"}', 0],
      ['dcos_net_source_tasks{source="file"}', 4],
      ["dcos_net_overlay_passes_total", 7],
      ["dcos_net_overlay_mtu_bytes", 1450],
      ["dcos_net_overlay_last_pass_seconds", 0.012],
      ['dcos_net_overlay_states{state="ok"}', 1],
      ["dcos_net_overlay_leader", 0],
    ] as const) {
      expect(page.get(name), name).to.equal(value);
    }
    expect(page.get("process_resident_memory_bytes")).to.be.greaterThan(1e6);
    expect(page.get("process_cpu_seconds_total")).to.be.at.least((used.user + used.system) / 1e6);
  });

  it("reports pool usage only on the leader", async () => {
    const sample = sampleState();
    const draft = createDraft(buildRegistry(network(), []));
    register(draft, node("m1", "10.0.0.1"), () => undefined);
    expect([...(await render(sample)).keys()].join()).not.to.include("overlay_pool");
    sample.master = {
      network: network(),
      leading: { tunnel: { vni: 1024, port: 64_000 }, epoch: 5, registry: draft },
      problem: undefined,
    };
    const page = await render(sample);
    expect(page.get("dcos_net_overlay_epoch")).to.equal(5);
    expect(page.get('dcos_net_overlay_pool_used{pool="vtep_subnet"}')).to.equal(1);
    expect(page.get('dcos_net_overlay_pool_size{pool="vtep_subnet"}')).to.equal(4094);
    expect(page.get('dcos_net_overlay_pool_size{pool="overlay dcos subnet"}')).to.equal(65_536);
  });

  it("reads current values on each scrape and drops stale series", async () => {
    const sample = sampleState();
    const traffic = new RequestCounter();
    const page = createMetricsPage(METRICS, { state: sample.state, traffic, loopDelays: createLoopDelayHistogram() });
    sample.sources.push({ name: "file", tasks: 1, problem: undefined });
    traffic.count("/health", 200);
    expect(await page.render()).to.include('dcos_net_http_requests_total{route="/health",status="200"} 1');
    sample.sources.length = 0;
    traffic.count("/health", 200);
    const second = await page.render();
    expect(second).to.include('dcos_net_http_requests_total{route="/health",status="200"} 2');
    expect(second).not.to.include('source="file"');
  });

  it("matches the Prometheus client library's output, including label escaping", async () => {
    const sample = sampleState();
    sample.learn(taskFact("m1", sampleTask()), statusFact("m1", "dcos"));
    sample.sources.push({ name: 'a "quoted" \\ name\nof two lines', tasks: 4, problem: undefined });
    const traffic = new RequestCounter();
    traffic.count("/health", 503);
    sample.dns = dnsState().dns;
    const sources = { state: sample.state, traffic, loopDelays: createLoopDelayHistogram() };
    const registry = new Registry();
    // The library's histograms accept only observations, not bucket counts, so a separate test covers them.
    const plain = METRICS.filter(({ type }) => type !== "histogram");
    const histograms = METRICS.flatMap(({ type, name }) => (type === "histogram" ? name : []));
    for (const { name, type, help, labels, read } of plain) {
      const options = { name, help, labelNames: [...labels], registers: [registry] };
      const metric = type === "gauge" ? new Gauge(options) : new Counter(options);
      metric.reset();
      for (const { labels: of, value } of read(sources)) metric.inc(of, value);
    }
    // Process resource usage changes between scrapes.
    const lines = (text: string) =>
      text.split("\n").filter((line) => {
        return (
          line !== "" && !/^process_(?:cpu|resident)/.test(line) && !histograms.some((name) => line.includes(name))
        );
      });
    const own = lines(await createMetricsPage(METRICS, sources).render());
    expect(own).to.have.members(lines(await registry.metrics()));
    expect(own).to.have.lengthOf.above(100);
    expect(METRICS_TYPE).to.equal(registry.contentType);
  });

  it("formats histograms like the Prometheus client library", async () => {
    const sample = sampleState();
    const durations = new Histogram([0.001, 0.5]);
    const registry = new Registry();
    const name = "dcos_net_dns_forwarder_requests_duration_seconds";
    const help = METRICS.find((metric) => metric.name === name)?.help ?? "";
    const real = new PrometheusHistogram({
      name,
      help,
      labelNames: ["zone"],
      buckets: [0.001, 0.5],
      registers: [registry],
    });
    for (const seconds of [0.001, 0.25, 0.25, 2]) {
      durations.observe(seconds);
      real.observe({ zone: "." }, seconds);
    }
    sample.dns = { ...dnsState().dns, times: () => [{ zone: "", durations, failures: 1 }] };
    const text = await createMetricsPage(METRICS, {
      state: sample.state,
      traffic: new RequestCounter(),
      loopDelays: createLoopDelayHistogram(),
    }).render();
    const own = text.split("\n").filter((line) => line.includes(name));
    expect(own).to.deep.equal((await registry.metrics()).split("\n").filter((line) => line !== ""));
    expect(text).to.include('dcos_net_dns_forwarder_failures_total{zone="."} 1');
  });

  it("omits DNS samples if DNS is disabled", async () => {
    expect([...(await render(sampleState())).keys()].filter((name) => name.includes("dns"))).to.deep.equal([]);
  });

  it("uses the _total suffix for counters only", async () => {
    for (const { name, type } of METRICS) {
      expect(name).to.match(/^(?:dcos_net|process)_[a-z0-9_]+$/);
      expect(name.endsWith("_total"), name).to.equal(type === "counter");
    }
    expect(new Set(METRICS.map(({ name }) => name)).size).to.equal(METRICS.length);
  });
});

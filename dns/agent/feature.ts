import { clusterFeature } from "../../agent/cluster/feature.ts";
import type { Feature } from "../../agent/feature.ts";
import { NOTRACK_TABLE } from "../notrack.ts";
import { parseDnsSettings } from "../settings.ts";
import { DNS_FINDINGS } from "./findings.ts";
import { DNS_METRICS } from "./metrics.ts";
import { dnsRoutes } from "./routes.ts";
import type { RunningDns } from "./start.ts";

/** The DNS server. */
export const dnsFeature: Feature<RunningDns> = {
  name: "dns",
  since: "eb7dac5",
  isEnabled: (config) => config.dns === "on",
  async checks({ config }) {
    const { loadEmbeddedMesosDnsConfig } = await import("./agent-mesos-dns.ts");
    return [() => parseDnsSettings(config), () => config.mesos_dns === "on" && loadEmbeddedMesosDnsConfig(config, 0)];
  },
  async start(context) {
    const { RunningDns } = await import("./start.ts");
    return new RunningDns({ ...context, source: context.get(clusterFeature).source });
  },
  tables: [NOTRACK_TABLE],
  resources: async (host) => (await import("./resources.ts")).dnsResources(host),
  routes: dnsRoutes,
  metrics: DNS_METRICS,
  findings: DNS_FINDINGS,
};

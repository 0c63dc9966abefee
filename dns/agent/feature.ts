import { clusterFeature } from "../../agent/cluster/feature.ts";
import type { Feature } from "../../agent/feature.ts";
import { HOST_RESOLVERS } from "../../agent/host/host-lookup.ts";
import { CHILD_LISTENERS } from "../../agent/listeners/feature.ts";
import { SETTING_CHECKS } from "../../agent/settings/checks.ts";
import { NOTRACK_TABLE } from "../notrack.ts";
import { parseDnsSettings } from "../settings.ts";
import { DNS_FINDINGS } from "./findings.ts";
import { DNS_METRICS } from "./metrics.ts";
import { dnsRoutes } from "./routes.ts";
import { DNS_SETTINGS } from "./settings.ts";
import type { RunningDns } from "./start.ts";
import { DNS_STATE } from "./state.ts";

declare module "../../agent/status/status-file.ts" {
  interface AgentStatus {
    /** The addresses of the DNS upstreams. Absent while DNS is off. */
    readonly upstreams?: readonly string[];
    /** The seconds for which a backlog of changes has not reached the DNS process. Absent without a backlog. */
    readonly dnsLagSeconds?: number | undefined;
  }
}

/** The DNS server. */
export const dnsFeature: Feature<RunningDns> = {
  name: "dns",
  needs: [clusterFeature],
  settings: DNS_SETTINGS,
  parseSettings: parseDnsSettings,
  isEnabled: (config) => config.dns === "on",
  async checks({ config }) {
    const { loadEmbeddedMesosDnsConfig } = await import("./agent-mesos-dns.ts");
    return [() => config.mesos_dns === "on" && loadEmbeddedMesosDnsConfig(config, 0)];
  },
  async start(context) {
    const { RunningDns } = await import("./start.ts");
    return new RunningDns({ ...context, source: context.get(clusterFeature).source });
  },
  tables: [NOTRACK_TABLE],
  resources: async (host) => (await import("./resources.ts")).dnsResources(host),
  routes: dnsRoutes,
  metrics: DNS_METRICS,
  status: {
    read({ state }) {
      const dns = DNS_STATE.read(state);
      const dnsLagSeconds = dns?.lagSeconds?.() ?? 0;
      return { upstreams: dns?.upstreams() ?? [], ...(dnsLagSeconds > 0 && { dnsLagSeconds }) };
    },
    withoutAgent: () => ({ dnsLagSeconds: undefined }),
  },
  findings: DNS_FINDINGS,
  extensions: [
    CHILD_LISTENERS.add((state) => DNS_STATE.read(state)?.listeners()),
    SETTING_CHECKS.add(() => import("./upstream-check.ts")),
    HOST_RESOLVERS.add(async (config, hostname) => (await import("./bypass.ts")).bypassOwnServer(config, hostname)),
  ],
  commands: () => require("../cli/commands.ts") as typeof import("../cli/commands.ts"),
};

import { listTable } from "../../../agent/cleanup/feature-tables.ts";
import { clusterFeature } from "../../../agent/cluster/feature.ts";
import type { Config } from "../../../agent/config/config.ts";
import { PEER_PORTS } from "../../../agent/contracts/packet-path.ts";
import type { Feature } from "../../../agent/feature.ts";
import { overlayScopeOf } from "../../../cluster/networks/scope.ts";
import { MESOS_DNS_TABLE } from "../../mesos/table-name.ts";
import { MESOS_DNS_PORT } from "../../mesos/zone.ts";

/** An unmigrated DC/OS host resolves `leader.mesos` before it registers, so a master cannot know it yet. */
export function filtersMesosDns(config: Config): boolean {
  const { isShared, isTunnelOnly } = overlayScopeOf(config);
  return config.dns === "on" && config.mesos_dns === "on" && !isShared && !isTunnelOnly;
}

/** Lets only nodes, containers and `lan_clients` reach Mesos-DNS. Starts before the DNS server. */
export const mesosDnsFilterFeature: Feature = {
  name: "mesos_dns_filter",
  needs: ["nftables", clusterFeature],
  isEnabled: filtersMesosDns,
  start: async (context) =>
    new (await import("./reconciler.ts")).MesosDnsFilter(context, context.get(clusterFeature).source),
  extensions: [PEER_PORTS.add((config) => (filtersMesosDns(config) ? [MESOS_DNS_PORT] : []))],
  tables: [MESOS_DNS_TABLE],
  resources: async (host) => listTable(host, MESOS_DNS_TABLE),
};

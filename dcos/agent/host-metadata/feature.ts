import { clusterFeature } from "../../../agent/cluster/feature.ts";
import type { Feature } from "../../../agent/feature.ts";
import { HOST_SOURCES } from "../../../agent/http/nodes.ts";
import { dnsFeature } from "../../../dns/agent/feature.ts";
import { addUnmigratedHosts } from "../../api/unmigrated-hosts.ts";
import { clusterIdResources } from "./cluster-id-file.ts";

/** The host's public addresses, the DC/OS cluster ID and the list of unmigrated hosts. */
export const hostMetadataFeature: Feature = {
  name: "host-metadata",
  needs: [clusterFeature],
  isEnabled: (config) =>
    config.migration_mode !== "none" ||
    [config.dns_public_addresses, config.dns_public_command, config.dns_cluster_id].some((value) => value !== ""),
  async start(context) {
    const { RunningHostMetadata } = await import("./start.ts");
    const { source } = context.get(clusterFeature);
    return new RunningHostMetadata({ ...context, source, dns: context.find(dnsFeature) });
  },
  resources: async (host) => clusterIdResources(host),
  extensions: [HOST_SOURCES.add(addUnmigratedHosts)],
};

import { clusterFeature } from "../../agent/cluster/feature.ts";
import type { Feature } from "../../agent/feature.ts";
import { dnsFeature } from "../../dns/agent/feature.ts";
import { dockerFeature } from "../docker/feature.ts";

/** Short names: the resolver inside Docker containers, and the DNS server's answers to other containers. */
export const shortNamesFeature: Feature = {
  name: "short-names",
  needs: [clusterFeature, dnsFeature],
  async start(context) {
    const { RunningShortNames } = await import("./start.ts");
    return new RunningShortNames({
      ...context,
      source: context.get(clusterFeature).source,
      dns: context.get(dnsFeature),
      docker: context.find(dockerFeature),
    });
  },
  resources: async (host, log) => (await import("./resources.ts")).shortNameResources(host, log),
  resourcesNeed: "containers",
};

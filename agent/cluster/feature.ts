import { hostname, release } from "node:os";
import type { ClusterSource } from "../../cluster/source.ts";
import type { Feature, FeatureContext, RunningFeature } from "../feature.ts";
import { lookUpHost as resolveHost } from "../host/host-lookup.ts";
import { hasUnfinishedLeave, leaveMarkerPath } from "../host/membership-files.ts";
import { bootId } from "../host/process.ts";
import { LOCAL_NETWORKS } from "./local-networks.ts";
import { FACT_METRICS, GOSSIP_METRICS } from "./metrics.ts";
import { probeMesosHost, probePeers } from "./peer-probe.ts";
import { clusterRoutes } from "./routes.ts";

interface RunningCluster extends RunningFeature {
  readonly source: ClusterSource;
}

/** Membership, facts and task sources, from gossip or from a nodes file. */
export const clusterFeature: Feature<RunningCluster> = {
  name: "cluster",
  checks: async (context) => (await import("./checks.ts")).listClusterChecks(context),
  async start(context) {
    const source = await openSource(context);
    if (!context.isStatic) await cancelUnfinishedLeave(context);
    source.watch(context.notifyStateChanged);
    context.log.info("agent started", { node: source.self.id, cluster: source.origin, pid: process.pid });
    return {
      source,
      reload: () => source.reload(),
      stop: (reason) => source.stop(reason === "leave"),
    };
  },
  routes: clusterRoutes,
  metrics: [...GOSSIP_METRICS, ...FACT_METRICS],
};

/** If the agent starts after an unfinished `leave`, the host is a member of the cluster again. */
function cancelUnfinishedLeave({ config, files, retries }: FeatureContext): Promise<void> {
  return retries.attempt("cancel the unfinished `leave`", () => {
    if (hasUnfinishedLeave(files, config.state_dir)) files.remove(leaveMarkerPath(config.state_dir));
  });
}

async function openSource(context: FeatureContext): Promise<ClusterSource> {
  const { config, kernel, files, log, retries, clock, random, isStatic } = context;
  const name = config.node === "" ? hostname() : config.node;
  const options = { config, name, linux: release(), bootId: bootId(), files, log, retries };
  if (isStatic) {
    const { StaticCluster } = await import("../../cluster/static/cluster.ts");
    return new StaticCluster({ ...options, clock, random });
  }
  const { startClusterMode } = await import("../../cluster/start.ts");
  const lookUpHost = (host: string) => resolveHost(context, host);
  const reachesAny = (endpoints: readonly string[]) => probePeers(kernel, clock, endpoints);
  const readExhibitor = async (url: string) => (await import("./exhibitor.ts")).readExhibitorMasters(url, lookUpHost);
  const probeHost = (address: string) => probeMesosHost(kernel, clock, address);
  const findLocalPorts = (endpoint: string) => LOCAL_NETWORKS.read(context.state)?.findPorts(endpoint);
  return startClusterMode({
    ...options,
    findLocalPorts,
    probeHost,
    reachesAny,
    lookUpHost,
    readExhibitor,
    kernel,
    clock,
  });
}

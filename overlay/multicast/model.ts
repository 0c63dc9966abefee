import type { Cluster } from "../../cluster/networks/cluster.ts";

/** The name of both tables: the sender's in the bridge family, and the receiver's in the inet family. */
export const MULTICAST_TABLE = "dcos_multicast";

export function hasProjects(cluster: Cluster | undefined): boolean {
  return cluster?.overlays.some(({ project }) => project !== undefined) === true;
}

import { DCOS_NETWORK } from "../../../cluster/allocation/network.ts";
import type { Cluster } from "../../../cluster/networks/cluster.ts";
import { parseNodesFile } from "../../../cluster/networks/nodes-file.ts";

// Many expected values come from DC/OS, so these clusters have its ranges.

/** The keys that give a nodes file the DC/OS ranges. */
export const DCOS_RANGE_KEYS = { vtep_subnet: DCOS_NETWORK.vtep_subnet, overlays: DCOS_NETWORK.overlays };

export function parseDcosNodes(content: Uint8Array | string, source?: string): Cluster {
  return parseNodesFile(content, source, DCOS_NETWORK);
}

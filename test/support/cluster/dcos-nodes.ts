import { DCOS_NETWORK } from "../../../cluster/allocation/network.ts";
import type { Cluster } from "../../../cluster/networks/cluster.ts";
import { parseNodesFile } from "../../../cluster/networks/nodes-file.ts";

// Many expected values come from DC/OS, so these clusters have its ranges.

export function parseDcosNodes(content: Uint8Array | string, source?: string): Cluster {
  return parseNodesFile(content, source, DCOS_NETWORK);
}

import { isDcosNodeId } from "../allocation/dcos-id.ts";
import type { Cluster } from "./cluster.ts";

/**
 * Marks the nodes that have announced their departure, and returns the same object if no mark changes. A node that was
 * imported from DC/OS is exempt: it announces its departure when `migrate undo` returns it to the DC/OS daemon, which
 * keeps serving the tunnel.
 */
export function markDeparted(cluster: Cluster, self: string, departed: readonly string[]): Cluster {
  const ids = new Set(departed.filter((id) => id !== self && !isDcosNodeId(id)));
  if (cluster.nodes.every(({ name, hasLeft = false }) => hasLeft === ids.has(name))) return cluster;
  const nodes = cluster.nodes.map(({ hasLeft: _, ...node }) => ({
    ...node,
    ...(ids.has(node.name) && { hasLeft: true as const }),
  }));
  return { ...cluster, nodes };
}

import { NetError } from "../lib/error.ts";
import type { Cluster } from "./cluster.ts";
import type { HostNetworkState } from "./observe.ts";
import { ROUTE_PROTOCOL, type TableInput } from "./table.ts";
import { underlayOf } from "./underlay.ts";

/** Collects the inputs for a node's desired state. Throws a NetError `not-found` if the node is not in the cluster. */
export function tableInputOf(cluster: Cluster, name: string, around: HostNetworkState): TableInput {
  const self = cluster.nodes.find((node) => node.name === name);
  if (self === undefined) throw unknownNode(name);
  const peers = cluster.nodes.filter((node) => node !== self);
  // Exclude overlay routes, which do not describe the underlay.
  const foreign = around.routes.filter(({ protocol }) => protocol !== ROUTE_PROTOCOL);
  return { cluster, self, underlay: underlayOf(self, peers, { ...around, routes: foreign }), ipv6: around.ipv6 };
}

function unknownNode(name: string): NetError {
  return new NetError("not-found", {
    tried: `find node ${JSON.stringify(name)} in the cluster`,
    said: "the cluster has no node of that name",
    remedy: "add this host to the nodes file, or start the agent with the name listed in that file",
  });
}

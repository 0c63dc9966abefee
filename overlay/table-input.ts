import type { Cluster } from "../cluster/networks/cluster.ts";
import { memoLast } from "../lib/collections/memo.ts";
import { NetError } from "../lib/error.ts";
import type { HostNetworkState } from "./observe.ts";
import { type DesiredStateInput, ROUTE_PROTOCOL } from "./table.ts";
import { findUnderlay } from "./underlay.ts";

const splitNodes = memoLast((nodes: Cluster["nodes"], name: string) => {
  const self = nodes.find((node) => node.name === name);
  if (self === undefined) throw unknownNode(name);
  return { self, peers: nodes.filter((node) => node !== self) };
});

/** Collects the inputs for a node's desired state. Throws a NetError `not-found` if the node is not in the cluster. */
export function collectDesiredStateInput(
  cluster: Cluster,
  name: string,
  hostNetwork: HostNetworkState,
): DesiredStateInput {
  const { self, peers } = splitNodes(cluster.nodes, name);
  // Exclude overlay routes, which do not describe the underlay.
  const underlayRoutes = hostNetwork.routes.filter(({ protocol }) => protocol !== ROUTE_PROTOCOL);
  return {
    cluster,
    self,
    underlay: findUnderlay(self, peers, { ...hostNetwork, routes: underlayRoutes }),
    ipv6: hostNetwork.ipv6,
  };
}

function unknownNode(name: string): NetError {
  return new NetError("not-found", {
    tried: `find node ${JSON.stringify(name)} in the cluster`,
    reason: "the cluster has no node of that name",
    remedy: "add this host to the nodes file, or start the agent with the name listed in that file",
  });
}

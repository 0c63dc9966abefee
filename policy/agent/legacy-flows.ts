import * as v from "valibot";
import { findAddressOwner } from "../../cluster/networks/address-owners.ts";
import { defineMethod } from "../../cluster/rpc/rpc.ts";
import type { ClusterSource } from "../../cluster/source.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { FAMILIES, formatIp, type Ip } from "../../lib/address.ts";
import type { Cancel } from "../../lib/clock.ts";
import { NetError } from "../../lib/error.ts";
import { forEachSliced } from "../../lib/scheduling/time-slice.ts";

// After a conntrack flush, a node of release 0.4.0 requests the direction of its UDP flows from its peers, and is
// unhealthy while a flow that they do not confirm looks reversed. Later releases only respond.

const UDP = 17;
/** The caller's limit. */
const MAX_FLOWS = 30_000;

/** The client's address and port, and the server's address and port. */
type EncodedFlow = [string, number, string, number];

const LIST_FLOWS = defineMethod({
  name: "policy.udp-flows",
  request: v.object({}),
  response: v.object({
    /** False if this node's entries may be reversed too. */
    isIntact: v.boolean(),
    flows: v.array(v.tuple([v.string(), v.number(), v.string(), v.number()])),
  }),
  timeoutMs: 2000,
});

export function serveLegacyFlows(kernel: Kernel, source: ClusterSource, wasFlushed: () => boolean): Cancel {
  // Concurrent callers share one listing, because a firewall update can flush all nodes at once.
  let listing: Promise<ReadonlyMap<string, EncodedFlow[]>> | undefined;
  return source.rpc.handle(LIST_FLOWS, async (_, caller) => {
    listing ??= listFlowsByPeer(kernel, source).finally(() => {
      listing = undefined;
    });
    const flows = (await listing).get(caller) ?? [];
    return { flows: flows.slice(0, MAX_FLOWS), isIntact: !wasFlushed() };
  });
}

/** Lists the UDP flows by the node at their other end, with the addresses that they have between the nodes. */
async function listFlowsByPeer(kernel: Kernel, source: ClusterSource): Promise<Map<string, EncodedFlow[]>> {
  const cluster = source.current()?.cluster;
  if (cluster === undefined)
    throw new NetError("unavailable", { tried: "list UDP flows", said: "the node does not know the cluster yet" });
  const findPeer = (ip: Ip): string | undefined => {
    const id = findAddressOwner(cluster, ip)?.name;
    return id === source.self.id ? undefined : id;
  };
  const flows = new Map<string, EncodedFlow[]>();
  const add = (peer: string | undefined, client: Ip, clientPort: number, server: Ip, serverPort: number): void => {
    if (peer !== undefined)
      flows.getOrInsert(peer, []).push([formatIp(client), clientPort, formatIp(server), serverPort]);
  };
  const { openConntrackReader } = await import("../../kernel/conntrack/entry.ts");
  const entries = openConntrackReader((action) => kernel.enter(action));
  try {
    for (const family of FAMILIES) {
      const shared = await kernel.conntrack.listAsync(
        family,
        UDP,
        (flow) => (findPeer(flow.source) ?? findPeer(flow.replySource)) !== undefined,
      );
      await forEachSliced(shared, (flow) => {
        add(findPeer(flow.source), flow.source, flow.sourcePort, flow.destination, flow.destinationPort);
        const reply = entries.get(flow)?.reply;
        if (reply)
          add(findPeer(reply.source), reply.destination, reply.destinationPort, reply.source, reply.sourcePort);
      });
    }
  } finally {
    entries.close();
  }
  return flows;
}

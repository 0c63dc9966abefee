import type { FeatureContext } from "../../../agent/feature.ts";
import type { Cluster } from "../../../cluster/networks/cluster.ts";
import type { ClusterSource } from "../../../cluster/source.ts";
import type { Tuple } from "../../../kernel/conntrack-linux.ts";
import { contains, formatIp, parseIp } from "../../../lib/address.ts";
import { forEachSliced, runSliced } from "../../../lib/time-slice.ts";
import { type Direction, type PeerView, readDirections, repairFlushedFlows } from "../../flushed-flows.ts";
import { PROTOCOL_NUMBER } from "../../table/keys.ts";
import { queryNodes } from "../query-nodes.ts";
import { describeTopology } from "../table-input.ts";
import { MAX_PACKETS, type Packet, QUERY_LIMIT_MS, READ_DIRECTIONS } from "./rpc.ts";

export function repair(context: FeatureContext, source: ClusterSource, cluster: Cluster): Promise<void> {
  const { site } = describeTopology(cluster, source.self.id, context.config, undefined);
  return repairFlushedFlows(context.kernel, site, context.clock, (flows) => askPeers(context, source, cluster, flows));
}

export function answer({ kernel, clock }: FeatureContext, packets: readonly Packet[]): Promise<Direction[]> {
  const tuples = packets.map(([from, sourcePort, to, destinationPort]): Tuple => {
    return {
      protocol: PROTOCOL_NUMBER.udp,
      source: parseIp(from),
      sourcePort,
      destination: parseIp(to),
      destinationPort,
    };
  });
  return runSliced(readDirections(kernel, tuples), clock);
}

async function askPeers(
  { clock, log }: FeatureContext,
  { rpc, self }: ClusterSource,
  cluster: Cluster,
  flows: readonly Tuple[],
): Promise<Map<Tuple, PeerView>> {
  const peers: { id: string; name: string; shared: Tuple[] }[] = [];
  await forEachSliced(cluster.nodes, ({ name, subnets }) => {
    if (name === self.id) return;
    const ranges = [...subnets.values()].flatMap(({ v4, v6 }) => [v4, v6]).filter((range) => range !== undefined);
    const shared = flows.filter(({ source, destination }) =>
      ranges.some((range) => contains(range, source) || contains(range, destination)),
    );
    if (shared.length > 0) peers.push({ id: name, name, shared: shared.slice(0, MAX_PACKETS) });
  });
  const views = new Map<Tuple, PeerView>();
  const unsupported = { state: "unsupported", cause: "the node runs an older release or the DC/OS mode" };
  const gaps = await queryNodes(peers, { clock, limitMs: QUERY_LIMIT_MS, unsupported }, async ({ id, shared }) => {
    const { isIntact, directions } = await rpc.call(id, READ_DIRECTIONS, { packets: shared.map(toPacket) });
    for (const [index, flow] of shared.entries())
      views.set(flow, { direction: directions[index] ?? "untracked", isIntact });
    return undefined;
  });
  const [gap] = gaps;
  if (gap)
    log.warn("cannot ask for the direction of UDP flows", { count: gaps.length, node: gap.id, problem: gap.cause });
  return views;
}

function toPacket({ source, sourcePort, destination, destinationPort }: Tuple): Packet {
  return [formatIp(source), sourcePort, formatIp(destination), destinationPort];
}

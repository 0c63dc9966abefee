import type { OpenConnection } from "../kernel/conntrack-adopt.ts";
import { openConntrackEntries } from "../kernel/conntrack-entry.ts";
import { type Tuple, tupleKey } from "../kernel/conntrack-linux.ts";
import { invertTuple } from "../kernel/conntrack-masquerade.ts";
import type { Kernel } from "../kernel/kernel.ts";
import { FAMILIES, type Ip } from "../lib/address.ts";
import type { Clock } from "../lib/clock.ts";
import { runSliced } from "../lib/time-slice.ts";
import {
  areTypicalPorts,
  connectionKey,
  correctEntries,
  hasEvidentClient,
  isContainer,
  listConnections,
  listSubnets,
} from "./open-connections.ts";
import { PROTOCOL_NUMBER } from "./table/keys.ts";
import type { Site } from "./table/site.ts";

export type Direction = "original" | "reply" | "untracked";

/** How the node at a flow's other end tracks the flow. */
export interface PeerView {
  readonly direction: Direction;
  /** False if that node is recovering from a flush too. */
  readonly isIntact: boolean;
}

/**
 * Repairs the UDP entries that replies have recreated in reverse after a flush. The local sockets decide first, and
 * then the other node's entry. The ports alone are no proof, so they only cause a deletion: reversing a correct entry
 * would block its flow permanently, whereas the client's next packet restores a deleted one.
 */
export async function repairFlushedFlows(
  kernel: Kernel,
  { networks }: Site,
  clock: Clock,
  askPeers: (flows: readonly Tuple[]) => Promise<ReadonlyMap<Tuple, PeerView>>,
): Promise<void> {
  const [bridges, overlays] = [networks.flatMap((each) => each.bridges), networks.flatMap((each) => each.ranges)];
  const subnets = listSubnets(kernel, bridges);
  const isLocal = (ip: Ip) => subnets.some((subnet) => isContainer(subnet, ip));
  const sockets = (await runSliced(listConnections(subnets), clock)).filter(({ protocol }) => protocol === "udp");
  const evident = sockets.filter((each) => hasEvidentClient(each, overlays));
  await runSliced(correctEntries(kernel, evident, overlays), clock);

  const [decided, connected] = [new Set(evident.map(connectionKey)), new Set(sockets.map(connectionKey))];
  const flows = await runSliced(listUntranslated(kernel, isLocal), clock);
  const views = await askPeers(flows.filter((flow) => !decided.has(tupleKey(flow))));
  const [reversed, doubtful] = [[] as OpenConnection[], new Set<string>()];
  for (const flow of flows) {
    const { direction, isIntact = false } = views.get(flow) ?? {};
    const looksReversed = areTypicalPorts(flow.destinationPort, flow.sourcePort);
    const isConfirmed = connected.has(tupleKey(flow)) || (isIntact && direction === "original");
    // A client's node may have lost the translation of a virtual IP, which only the client's next packet restores.
    if (direction === "reply" && isLocal(flow.source) && (isIntact || looksReversed)) reversed.push(fromReply(flow));
    else if (looksReversed && !isConfirmed) doubtful.add(tupleKey(flow));
  }
  await runSliced(correctEntries(kernel, reversed, overlays), clock);
  if (doubtful.size === 0) return;
  for (const family of FAMILIES) await kernel.conntrack.deleteAsync(family, (flow) => doubtful.has(tupleKey(flow)));
}

/** Returns the direction that conntrack gives to each packet, as it appears between the nodes. */
export function* readDirections(kernel: Kernel, packets: readonly Tuple[]): Generator<void, Direction[]> {
  const directions: Direction[] = [];
  const entries = openConntrackEntries((action) => kernel.enter(action));
  try {
    for (const packet of packets) {
      const answer = invertTuple(packet);
      const entry = entries.get(packet) ?? entries.get(answer);
      if (entry === undefined) directions.push("untracked");
      else directions.push(isSame(entry.reply, packet) || isSame(entry.original, answer) ? "reply" : "original");
      yield;
    }
  } finally {
    entries.close();
  }
  return directions;
}

function* listUntranslated(kernel: Kernel, isLocal: (ip: Ip) => boolean): Generator<void, Tuple[]> {
  const flows: Tuple[] = [];
  const entries = openConntrackEntries((action) => kernel.enter(action));
  try {
    for (const flow of FAMILIES.flatMap((family) => kernel.conntrack.list(family))) {
      if (flow.protocol !== PROTOCOL_NUMBER.udp || !(isLocal(flow.source) || isLocal(flow.destination))) continue;
      const entry = entries.get(flow);
      if (entry !== undefined && isSame(entry.reply, invertTuple(flow))) flows.push(flow);
      yield;
    }
  } finally {
    entries.close();
  }
  return flows;
}

function isSame(a: Tuple, b: Tuple): boolean {
  return tupleKey(a) === tupleKey(b);
}

function fromReply({ source, sourcePort, destination, destinationPort }: Tuple): OpenConnection {
  return {
    protocol: "udp",
    client: { ip: destination, port: destinationPort },
    server: { ip: source, port: sourcePort },
  };
}

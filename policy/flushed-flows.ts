import type { OpenConnection } from "../kernel/conntrack-adopt.ts";
import { openConntrackEntries } from "../kernel/conntrack-entry.ts";
import { type Tuple, tupleKey } from "../kernel/conntrack-linux.ts";
import { invertTuple } from "../kernel/conntrack-masquerade.ts";
import type { Kernel } from "../kernel/kernel.ts";
import { FAMILIES, type Ip } from "../lib/address.ts";
import type { Clock } from "../lib/clock.ts";
import { forEachSliced, runSliced } from "../lib/time-slice.ts";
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

export interface RepairOptions {
  readonly kernel: Kernel;
  readonly clock: Clock;
  readonly networks: Site["networks"];
  /** Omits the flows whose other end is unknown or does not answer. */
  readonly queryPeers: (flows: readonly Tuple[]) => Promise<ReadonlyMap<Tuple, PeerView>>;
}

/**
 * Repairs the UDP entries that replies have recreated in reverse after a flush. The local sockets decide first, and
 * then the other node's entry. The ports alone are no proof, so they only cause a deletion: reversing a correct entry
 * would block its flow permanently, whereas the client's next packet restores a deleted one.
 */
export async function repairFlushedFlows(options: RepairOptions): Promise<void> {
  const { kernel, clock, queryPeers } = options;
  const { subnets, overlays, isLocal } = locate(options);
  const sockets = (await runSliced(listConnections(subnets), clock)).filter(({ protocol }) => protocol === "udp");
  const evident = sockets.filter((each) => hasEvidentClient(each, overlays));
  await runSliced(correctEntries(kernel, evident, overlays), clock);

  const [decided, connected] = [new Set(evident.map(connectionKey)), new Set(sockets.map(connectionKey))];
  const flows = await listUntranslated(options, ({ source, destination }) => isLocal(source) || isLocal(destination));
  const views = await queryPeers(flows.filter((flow) => !decided.has(tupleKey(flow))));
  const [reversed, doubtful] = [[] as Tuple[], new Set<string>()];
  for (const flow of flows) {
    const view = views.get(flow);
    const isConfirmed = connected.has(tupleKey(flow)) || (view?.isIntact && view.direction === "original");
    // A client's node may have lost the translation of a virtual IP, which only the client's next packet restores.
    if (isLocal(flow.source) && isReversed(flow, view)) reversed.push(flow);
    else if (looksReversed(flow) && !isConfirmed) doubtful.add(tupleKey(flow));
  }
  await runSliced(correctEntries(kernel, reversed.map(fromReply), overlays), clock);
  if (doubtful.size === 0) return;
  for (const family of FAMILIES) await kernel.conntrack.deleteAsync(family, (flow) => doubtful.has(tupleKey(flow)));
}

/**
 * Corrects those of the selected UDP entries that the client's node shows to be reversed. It deletes nothing, so it is
 * safe for flows that have started since the flush.
 */
export async function verifyFlows(options: RepairOptions, isSelected: (flow: Tuple) => boolean): Promise<void> {
  const { kernel, clock, queryPeers } = options;
  const { subnets, overlays, isLocal } = locate(options);
  const flows = subnets.length === 0 ? [] : await listUntranslated(options, (f) => isLocal(f.source) && isSelected(f));
  const views = await queryPeers(flows);
  const reversed = flows.filter((flow) => isReversed(flow, views.get(flow)));
  await runSliced(correctEntries(kernel, reversed.map(fromReply), overlays), clock);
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

function locate({ kernel, networks }: RepairOptions) {
  const [bridges, overlays] = [networks.flatMap((each) => each.bridges), networks.flatMap((each) => each.ranges)];
  const subnets = listSubnets(kernel, bridges);
  return { subnets, overlays, isLocal: (ip: Ip): boolean => subnets.some((subnet) => isContainer(subnet, ip)) };
}

function isReversed(flow: Tuple, view: PeerView | undefined): boolean {
  return view?.direction === "reply" && (view.isIntact || looksReversed(flow));
}

function looksReversed({ sourcePort, destinationPort }: Tuple): boolean {
  return areTypicalPorts(destinationPort, sourcePort);
}

async function listUntranslated({ kernel }: RepairOptions, match: (flow: Tuple) => boolean): Promise<Tuple[]> {
  const flows: Tuple[] = [];
  const entries = openConntrackEntries((action) => kernel.enter(action));
  try {
    for (const family of FAMILIES) {
      await forEachSliced(await kernel.conntrack.listAsync(family, PROTOCOL_NUMBER.udp, match), (flow) => {
        const entry = entries.get(flow);
        if (entry !== undefined && isSame(entry.reply, invertTuple(flow))) flows.push(flow);
      });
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

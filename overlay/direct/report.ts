import { formatCount } from "../../lib/text/count.ts";

/** The size of the status file is limited. */
const MAX_LISTED = 256;
const MAX_PRINTED = 10;

export type PeerState = "direct" | "partial" | "tunnel";

/** The state of direct routing on one node. */
export interface DirectReport {
  /** The reason why all traffic stays in the tunnel. */
  readonly problem?: string;
  /** The reason why no peer has a known state. A killed agent's routes may still be in use. */
  readonly unprobed?: string;
  /** The number of peers by state. A peer is `partial` if only some ranges are direct, whichever node is the cause. */
  readonly peers: Readonly<Record<PeerState, number>>;
  /** The peers, grouped by their state. */
  readonly groups: readonly PeerGroup[];
  /** The networks or ranges that stay in the tunnel for all peers, grouped by the reason. */
  readonly networks: readonly { readonly names: readonly string[]; readonly reason: string }[];
  /** The number of times that a direct path was given up because its probes failed. */
  readonly fallbacks: number;
}

export interface PeerGroup {
  /** Absent if the peers are direct. */
  readonly reason?: string;
  /** Absent if the group applies to all eligible ranges. */
  readonly ranges?: readonly string[];
  /** The first host names. */
  readonly nodes: readonly string[];
  readonly count: number;
}

/** The state of one range of a peer, or of the whole peer. */
export interface PeerEntry {
  readonly node: string;
  readonly range: string | undefined;
  readonly reason: string | undefined;
}

export function summarizePeers(
  entries: readonly PeerEntry[],
  nameOf: (node: string) => string,
): Pick<DirectReport, "peers" | "groups"> {
  const peers = { direct: 0, partial: 0, tunnel: 0 };
  const groups = new Map<string, Pick<PeerGroup, "reason" | "ranges"> & { readonly nodes: string[] }>();
  for (const [node, own] of Map.groupBy(entries, (entry) => entry.node)) {
    const byReason = Map.groupBy(own, ({ reason }) => reason);
    if (byReason.has(undefined)) peers[byReason.size === 1 ? "direct" : "partial"] += 1;
    else peers.tunnel += 1;
    for (const [reason, members] of byReason) {
      const ranges = byReason.size === 1 ? undefined : members.flatMap(({ range }) => range ?? []);
      const create = () => ({ ...(reason && { reason }), ...(ranges && { ranges }), nodes: [] });
      groups.getOrInsertComputed(`${reason ?? ""}\n${ranges ?? ""}`, create).nodes.push(nameOf(node));
    }
  }
  const sorted = [...groups].sort(([a], [b]) => (a < b ? -1 : 1)).map(([, group]) => group);
  return {
    peers,
    groups: sorted.map((group) => ({
      ...group,
      nodes: group.nodes.sort().slice(0, MAX_LISTED),
      count: group.nodes.length,
    })),
  };
}

/** A report with a problem stays true without probes, because it has no direct routes. */
export function reportUnprobed(last: DirectReport, reason: string): DirectReport {
  if (last.problem !== undefined) return last;
  return { ...last, unprobed: reason, peers: { direct: 0, partial: 0, tunnel: 0 }, groups: [] };
}

/** Returns the lines for `status`. */
export function formatDirectReport(report: DirectReport | undefined): string[] {
  if (report === undefined) return [];
  const { problem, unprobed, peers, groups, networks } = report;
  if (unprobed !== undefined) return [`direct routing  not probed: ${unprobed}`];
  if (problem !== undefined) return [`direct routing  not in use: ${problem}`];
  const total = formatCount(peers.direct + peers.partial + peers.tunnel, "peer");
  const line = (names: readonly string[], count: number, suffix: string, reason: string | undefined) => {
    const more = count > MAX_PRINTED ? ` and ${count - MAX_PRINTED} more` : "";
    const subject = `${names.slice(0, MAX_PRINTED).join(", ")}${more}${suffix}`;
    return reason === undefined ? `  direct        ${subject}` : `  tunnel        ${subject}: ${reason}`;
  };
  return [
    `direct routing  ${peers.direct} of ${total}${peers.partial === 0 ? "" : `, and ${peers.partial} in part`}`,
    ...groups.map(({ nodes, count, ranges, reason }) =>
      line(nodes, count, ranges === undefined ? "" : ` for ${ranges.join(", ")}`, reason),
    ),
    ...networks.map(({ names, reason }) =>
      line(
        names.map((name) => `network ${name}`),
        names.length,
        "",
        reason,
      ),
    ),
  ];
}

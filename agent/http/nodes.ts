import { listOverlayAssignments } from "../../cluster/allocation/overlay-entries.ts";
import type { PathObservation } from "../../diagnosis/observations.ts";
import { lossRatio } from "../../diagnosis/paths/loss.ts";
import type { AssignmentFact, NodeFact } from "../../facts/fact.ts";
import type { Snapshot } from "../../facts/view.ts";
import { parseEndpoint } from "../../gossip/endpoint.ts";
import type { MemberStatus } from "../../gossip/membership.ts";
import { contains, formatIp, parseIp, tryParseIp, tryParsePrefix } from "../../lib/address.ts";
import { compareText } from "../../lib/compare-text.ts";
import { indexTunnels, type PeerEncryption } from "../../overlay/encryption/status.ts";
import type { ApiState, DaemonHost, MemberState } from "./state.ts";

/** An entry of `GET /v1/nodes`. `private_ip`, `public_ips`, `hostname` and `updated` are compatible with DC/OS. */
export interface NodeEntry {
  /** The node's first address, or "" if unknown. */
  readonly private_ip: string;
  /** The addresses from the node's `dns_public_addresses` or `dns_public_command`. */
  readonly public_ips: readonly string[];
  /** Empty until the node's fact arrives. */
  readonly hostname: string;
  /** Time of the last change to the node's fact (RFC 3339, UTC). Omitted until that fact arrives. */
  readonly updated?: string;
  readonly id: string;
  readonly role?: "master" | "agent";
  /** `unknown` if the node is not a current gossip member. */
  readonly status: MemberStatus | "unknown";
  /**
   * Time of the last status change (RFC 3339, UTC). If the status is `remembered`, this is the time at which the
   * previous run of the agent saved its state.
   */
  readonly since?: string;
  /** Seconds elapsed since the status change. */
  readonly age?: number;
  readonly addresses: readonly string[];
  readonly versions?: Readonly<Record<string, string>>;
  /** Tunnel endpoint: `44.128.0.2/20` and `70:b3:d5:80:00:02`. */
  readonly vtep?: readonly string[];
  /** The node's subnets, by overlay. */
  readonly subnets?: Readonly<Record<string, readonly string[]>>;
  /** The reason and suggested fix if the whole allocation request was rejected. */
  readonly refusal?: string;
  /** The reasons for rejected subnet requests, by overlay. */
  readonly refused?: Readonly<Record<string, string>>;
  /** Round-trip time and loss ratio of tunnel probes. Omitted if the node is not probed. */
  readonly path?: { readonly delayMs?: number; readonly loss: number };
  /** The state of this node's tunnel to the node. Omitted for the local node and while encryption is off. */
  readonly encryption?: PeerEncryption;
  /** Set if the node's allocation was restored from a backup and the node has not joined since. */
  readonly restored?: true;
  /** Set for the local node. */
  readonly self?: true;
  /** Set for the overlay leader. */
  readonly leader?: true;
  /** Set for a DC/OS host that runs no agent. Its `id` is empty. */
  readonly unmigrated?: true;
}

/** Returns all known nodes, followed by the unmigrated hosts that only the publisher knows. */
export async function listClusterHosts(state: ApiState): Promise<NodeEntry[]> {
  const hosts = new Map((await state.hostMetadata?.daemonHosts())?.map((host) => [host.private_ip, host]));
  const entries = listNodeEntries(state).map((entry) => addDaemonMetadata(entry, hosts.get(entry.private_ip)));
  for (const { addresses } of entries) for (const address of addresses) hosts.delete(address);
  const unmigrated = [...hosts.values()].map((host): NodeEntry => {
    return { ...host, id: "", status: "unknown", addresses: [host.private_ip], unmigrated: true };
  });
  return [...entries, ...unmigrated.sort((a, b) => compareText(a.hostname, b.hostname))];
}

/**
 * Only the daemon describes a host that has an allocation but no agent, or whose migration was undone. Older releases
 * publish no public addresses.
 */
function addDaemonMetadata(entry: NodeEntry, host: DaemonHost | undefined): NodeEntry {
  if (host === undefined) return entry;
  if (entry.updated === undefined || (entry.status !== "alive" && entry.updated < host.updated))
    return { ...entry, ...host };
  return entry.public_ips.length === 0 ? { ...entry, public_ips: host.public_ips } : entry;
}

/** Returns all known nodes, sorted by hostname and ID. */
export function listNodeEntries(state: ApiState): NodeEntry[] {
  const { nodes, assignments } = state.facts();
  const members = new Map<string, MemberState>();
  for (const member of state.members()) if (member.status !== "forgotten") members.set(member.id, member);
  const leader = findLeader(state)?.id;
  const paths = new Map(state.paths().map((path) => [path.node, { path: toPathEntry(path) }]));
  const tunnels = indexTunnels(state.encryption?.status());
  const stored = state.masters?.()?.allocatedNodes();
  // Prefer the stored allocations to the assignment facts. The facts of a dead leader still list nodes that were
  // forgotten after the leader died.
  const assigned = stored?.size ? [] : assignments.keys();
  const records = stored ?? state.master()?.leading?.registry.records;
  // A node keeps its assignment even after gossip has forgotten it.
  return [...new Set([...members.keys(), ...nodes.keys(), ...assigned, ...(records?.keys() ?? [])])]
    .map((id): NodeEntry => {
      const fact = nodes.get(id)?.fact;
      const record = records?.get(id);
      const encryption = tunnels.get(id);
      return {
        ...factFields(fact, members.get(id)?.address ?? (record && formatIp(record.address))),
        id,
        ...statusFields(members.get(id), state.now()),
        ...assignmentFields(assignments.get(id)),
        ...paths.get(id),
        ...(encryption && { encryption }),
        ...(fact === undefined && record?.restored && { restored: true }),
        ...(id === state.self.id && { self: true }),
        ...(id === leader && { leader: true }),
      };
    })
    .sort((a, b) => compareText(a.hostname, b.hostname) || compareText(a.id, b.id));
}

/** The overlay leader according to this node's view. */
export interface Leader {
  readonly id: string;
  readonly name: string;
  readonly address: string;
}

/** Returns this node if it is the leader. Otherwise returns the node with the highest epoch, if it may be alive. */
export function findLeader(state: ApiState): Leader | undefined {
  const { self } = state;
  if (state.master()?.leading !== undefined) return { id: self.id, name: self.name, address: self.address };
  const fact = findHighestEpochNode(state.facts());
  if (fact === undefined || fact.owner === self.id || !mayBeAlive(state, fact.owner)) return undefined;
  return { id: fact.owner, name: fact.body.name, address: fact.body.addresses[0] ?? "" };
}

/** Finds the node that has this address, either as a host address or within one of its overlay subnets. */
export function findNodeByAddress(nodes: readonly NodeEntry[], address: string): NodeEntry | undefined {
  const ip = parseIp(address);
  return nodes.find(
    ({ addresses, subnets = {} }) =>
      addresses.includes(address) ||
      Object.values(subnets)
        .flat()
        .flatMap((subnet) => tryParsePrefix(subnet) ?? [])
        .some((subnet) => contains(subnet, ip)),
  );
}

/** Returns true if the node's gossip status is `alive`, or is `remembered` before the initial sync completes. */
export function mayBeAlive(state: ApiState, id: string): boolean {
  for (const member of state.members()) {
    if (member.id === id) return member.status === "alive" || (member.status === "remembered" && !state.isSettled());
  }
  return false;
}

function findHighestEpochNode({ nodes }: Snapshot): NodeFact | undefined {
  let best: NodeFact | undefined;
  for (const { fact } of nodes.values()) {
    if ((fact.body.speaks.overlayEpoch ?? 0) > (best?.body.speaks.overlayEpoch ?? 0)) best = fact;
  }
  return best;
}

/** Returns the fields from the node's fact. Without a fact, uses the address `known`, which may include a port. */
function factFields(fact: NodeFact | undefined, known: string | undefined) {
  if (fact === undefined) {
    const addresses = known === undefined ? [] : [endpointHost(known)];
    return { private_ip: addresses[0] ?? "", public_ips: [], hostname: "", addresses };
  }
  const { name, role, addresses, versions, publicAddresses: public_ips = [] } = fact.body;
  const updated = new Date(fact.observedAt).toISOString();
  return { private_ip: addresses[0] ?? "", public_ips, hostname: name, updated, role, addresses, versions };
}

function statusFields(member: MemberState | undefined, now: number) {
  if (member === undefined) return { status: "unknown" } as const;
  const { status, since } = member;
  return { status, since: new Date(since).toISOString(), age: Math.max(0, Math.round((now - since) / 1000)) };
}

function toPathEntry(path: PathObservation): NonNullable<NodeEntry["path"]> {
  const { delayMs } = path;
  return { ...(delayMs !== undefined && { delayMs: Math.round(delayMs * 1000) / 1000 }), loss: lossRatio(path) };
}

function assignmentFields(assignment: AssignmentFact | undefined) {
  if (assignment === undefined) return {};
  const { vtep, refusal: requestRefusal } = assignment.body;
  const subnets: Record<string, readonly string[]> = {};
  const refused: Record<string, string> = {};
  for (const { name, subnet, subnet6, refusal } of listOverlayAssignments(assignment.body)) {
    const allocated = [subnet, subnet6].flatMap((each) => each ?? []);
    if (allocated.length > 0) subnets[name] = allocated;
    if (refusal !== undefined) refused[name] = refusal;
  }
  return {
    ...(vtep && { vtep: [vtep.ip, vtep.ip6, vtep.mac].flatMap((each) => each ?? []) }),
    subnets,
    ...(requestRefusal !== undefined && { refusal: requestRefusal }),
    ...(Object.keys(refused).length > 0 && { refused }),
  };
}

/** Strips the optional port from an endpoint such as `10.0.0.1:62501` or `[fd00::1]:62501`. */
function endpointHost(endpoint: string): string {
  return tryParseIp(endpoint) === undefined ? parseEndpoint(endpoint).host : endpoint;
}

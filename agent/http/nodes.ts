import { listOverlayAssignments } from "../../cluster/allocation/overlay-entries.ts";
import type { KnownMember } from "../../cluster/membership/member.ts";
import type { AssignmentFact, NodeFact } from "../../facts/fact.ts";
import type { NodeView, Snapshot } from "../../facts/view.ts";
import { parseEndpoint } from "../../gossip/endpoint.ts";
import type { MemberStatus } from "../../gossip/membership.ts";
import type { HostState } from "../../inventory/reachable.ts";
import { contains, formatIp, parseIp, tryParseIp, tryParsePrefix } from "../../lib/address.ts";
import { compareText } from "../../lib/text/compare.ts";
import { ExtensionPoint } from "../extension-point.ts";
import type { ApiState } from "./state.ts";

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
  /** The result of this node's probes. Omitted if the host serves and its agent is alive. */
  readonly host?: HostState;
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
  /** Set if the node's allocation was restored from a backup and the node has not joined since. */
  readonly restored?: true;
  /** Set for the local node. */
  readonly self?: true;
  /** Set for the overlay leader. */
  readonly leader?: true;
  /** Set for a DC/OS host that runs no agent. Its `id` is empty. */
  readonly unmigrated?: true;
}

/** Returns further fields by node ID. The feature adds their types to `NodeEntry` by declaration merging. */
export const NODE_FIELDS = new ExtensionPoint<(state: ApiState) => (id: string) => Partial<NodeEntry> | undefined>();

/** Completes the list of nodes with hosts that run no agent. */
export const HOST_SOURCES = new ExtensionPoint<(state: ApiState, nodes: NodeEntry[]) => Promise<NodeEntry[]>>();

/** Returns all known nodes, followed by the other hosts of the cluster. */
export async function listClusterHosts(state: ApiState): Promise<NodeEntry[]> {
  let hosts = listNodeEntries(state);
  for (const complete of HOST_SOURCES.list(state.features)) hosts = await complete(state, hosts);
  return hosts;
}

/** Returns all known nodes, sorted by hostname and ID. */
export function listNodeEntries(state: ApiState): NodeEntry[] {
  const { nodes, assignments } = state.facts();
  const members = new Map<string, KnownMember>();
  for (const member of state.members()) if (member.status !== "forgotten") members.set(member.id, member);
  const leader = findLeader(state)?.id;
  const fields = NODE_FIELDS.list(state.features).map((prepare) => prepare(state));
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
      return {
        ...factFields(fact, members.get(id)?.address ?? (record && formatIp(record.address))),
        id,
        ...statusFields(members.get(id), state.now()),
        ...hostField(nodes.get(id)),
        ...assignmentFields(assignments.get(id)),
        ...Object.assign({}, ...fields.map((read) => read(id))),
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
    if ((fact.body.authority.overlayEpoch ?? 0) > (best?.body.authority.overlayEpoch ?? 0)) best = fact;
  }
  return best?.body.standby ? undefined : best;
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

function statusFields(member: KnownMember | undefined, now: number) {
  if (member === undefined) return { status: "unknown" } as const;
  const { status, since } = member;
  return { status, since: new Date(since).toISOString(), age: Math.max(0, Math.round((now - since) / 1000)) };
}

function hostField(node: NodeView | undefined) {
  return node === undefined || (node.liveness === "alive" && node.host === "serving") ? {} : { host: node.host };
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

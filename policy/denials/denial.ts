import { matchServices } from "../../inventory/find.ts";
import type { Inventory } from "../../inventory/workload.ts";
import { tryParseIp } from "../../lib/address.ts";
import { evaluate } from "../evaluate.ts";
import type { Connection, ConnectionEnd, Decision, Direction, Policy, Selectable } from "../model.ts";
import { formatSubject } from "../selector.ts";

/** Limits the size of a request to another node. */
export const MAX_TASK_ALIASES = 200;

/** One end of a denied connection. Replicas are one party if no selector can distinguish them. */
export type Party =
  | WorkloadParty
  | { readonly kind: "node"; readonly node: string; readonly name: string }
  /** An address outside the cluster. */
  | { readonly kind: "external"; readonly address: string }
  /** An overlay address that no known container held. */
  | { readonly kind: "unknown"; readonly address: string };

/** `service` and `serviceGroup` are absent in some stored records. */
export interface WorkloadParty extends Selectable {
  readonly kind: "task" | "container" | "attachment";
  readonly framework: string;
  readonly name: string;
}

/** Traffic that a policy refused, or that an audit policy would have refused. */
export interface Denial {
  readonly outcome: "refused" | "audited";
  readonly direction: Direction;
  readonly client: Party;
  readonly server: Party;
  /** `tcp`, `udp`, `sctp`, `icmp`, or the number of another IP protocol. */
  readonly protocol: string;
  /** The server's container port, or 0 if the protocol has no ports. */
  readonly port: number;
  /** Set if the server's task declares the port. A `dynamic` port was allocated for the individual task. */
  readonly declared?: { readonly name?: string; readonly isDynamic: boolean; readonly isPublished?: boolean };
  /** The addresses of the latest connection. */
  readonly clientAddress: string;
  readonly serverAddress: string;
  /** The policies that selected the end in `direction`. Empty if the traffic only preceded a container's identity. */
  readonly policies: readonly string[];
  /** The number of refused packets, or of audited connections. */
  readonly count: number;
  /** The time of the last counted packet, as Unix time in milliseconds. */
  readonly lastSeen: number;
}

export type DenialTraffic = Omit<Denial, "policies" | "count" | "lastSeen">;

export interface DenialFilter {
  readonly outcome?: Denial["outcome"] | undefined;
  readonly policy?: string | undefined;
  /** A service, a group, `SERVICE.GROUP`, a task or container name, or an address of either end. */
  readonly task?: string | undefined;
  /** The services that `task` stands for, as `SERVICE.GROUP`. */
  readonly taskAliases?: readonly string[] | undefined;
  /** `tcp/80`, `80` or `tcp`. */
  readonly port?: string | undefined;
  readonly maxAgeMs?: number | undefined;
}

/** Denials with equal keys are added up. */
export function denialKey({ outcome, direction, client, server, protocol, port }: DenialTraffic): string {
  return `${outcome} ${direction} ${partyKey(client)} ${partyKey(server)} ${protocol} ${port}`;
}

const partyKeys = new WeakMap<Party, string>();

/** A hash, because an identity can have kilobytes of labels. Independent of the order of the fields. */
export function partyKey(party: Party): string {
  const known = partyKeys.get(party);
  if (known !== undefined) return known;
  const { kind } = party;
  const fields =
    "labels" in party ? [party.framework, party.name, party.network, party.groups, party.labels, party.origin] : [];
  const key = Bun.hash(JSON.stringify([kind, formatParty(party), ...fields])).toString(36);
  partyKeys.set(party, key);
  return key;
}

export function addDenials(a: Denial | undefined, b: Denial): Denial {
  if (a === undefined) return b;
  return { ...(b.lastSeen >= a.lastSeen ? b : a), count: a.count + b.count };
}

/** A workload is formatted as `SERVICE.GROUP`, which `policy check` accepts. */
export function formatParty(party: Party): string {
  if ("labels" in party) return formatSubject(party);
  if (party.kind === "node") return `node ${party.name}`;
  return party.kind === "external" ? party.address : `unknown ${party.address}`;
}

export function formatDeniedPort({ protocol, port }: DenialTraffic): string {
  if (hasPorts(protocol)) return `${protocol}/${port}`;
  return protocol === "icmp" ? protocol : `protocol ${protocol}`;
}

/** Formats the outcome of a denial, and the outcome under the current policies if that differs. */
export function formatOutcome(outcome: Denial["outcome"], current: Decision["outcome"]): string {
  const now = current === "refused" || current === "audited" ? current : "allowed";
  return now === outcome ? outcome : `${outcome}, now ${now}`;
}

export function hasPorts(protocol: string): protocol is "tcp" | "udp" | "sctp" {
  return protocol === "tcp" || protocol === "udp" || protocol === "sctp";
}

/** A denial records no ID or instance. It does record addresses, so an address must not select the other replicas. */
export function resolveTask(inventory: Inventory, filter: DenialFilter): DenialFilter {
  const { task } = filter;
  if (task === undefined || tryParseIp(task) !== undefined) return filter;
  return { ...filter, taskAliases: matchServices(inventory, task).slice(0, MAX_TASK_ALIASES) };
}

export function matchesFilter(denial: Denial, filter: DenialFilter, now: number): boolean {
  const { outcome, policy, task, taskAliases = [], port, maxAgeMs } = filter;
  const { client, server, clientAddress, serverAddress, protocol } = denial;
  const hasAlias = (party: Party): boolean => "labels" in party && taskAliases.includes(formatParty(party));
  return (
    (outcome === undefined || outcome === denial.outcome) &&
    (policy === undefined || denial.policies.includes(policy)) &&
    (maxAgeMs === undefined || now - denial.lastSeen <= maxAgeMs) &&
    (port === undefined || [protocol, `${denial.port}`, formatDeniedPort(denial)].includes(port)) &&
    (task === undefined ||
      [...listNames(client), ...listNames(server), clientAddress, serverAddress].includes(task) ||
      [client, server].some(hasAlias))
  );
}

function listNames(party: Party): string[] {
  if (!("labels" in party)) return "name" in party ? [party.name] : [];
  const { framework, name, service = name, serviceGroup = framework } = party;
  return [service, serviceGroup, formatParty(party), name];
}

/** Judges recorded traffic in its direction, with the identities that its ends had at the time. */
export function decideDenial(policies: readonly Policy[], traffic: DenialTraffic): Decision {
  return evaluate(policies, toConnection(traffic))[traffic.direction];
}

function toConnection({
  client,
  server,
  clientAddress,
  serverAddress,
  protocol,
  port,
  declared,
}: DenialTraffic): Connection {
  const name = declared?.name;
  const ports = hasPorts(protocol) && name !== undefined ? [{ protocol, container: port, name }] : [];
  const toConnectionEnd = (party: Party, id: string, address: string): ConnectionEnd => {
    if (party.kind === "node") return { kind: "node", node: party.node, address };
    if (!("labels" in party)) return { kind: "external", address };
    // The kernel records no exempt traffic, so the workload's node is irrelevant.
    const names = { service: party.name, serviceGroup: party.framework };
    return { kind: "workload", address, workload: { ...names, ...party, id, node: "", addresses: [address], ports } };
  };
  return {
    client: toConnectionEnd(client, "client", clientAddress),
    server: toConnectionEnd(server, "server", serverAddress),
    protocol: hasPorts(protocol) ? protocol : "icmp",
    port,
  };
}

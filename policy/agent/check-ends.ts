import type { ApiState } from "../../agent/http/state.ts";
import type { Cluster } from "../../cluster/networks/cluster.ts";
import { ambiguousError, matchWorkloads, unknownWorkloadError } from "../../inventory/find.ts";
import { formatService, type Workload } from "../../inventory/workload.ts";
import { VIP_STATE } from "../../l4lb/agent/state.ts";
import { buildVipTrace } from "../../l4lb/api/vip-trace.ts";
import { collectBackends } from "../../l4lb/row.ts";
import { isSharedBackend } from "../../l4lb/shared-backend.ts";
import { formatIp, tryParseIp } from "../../lib/address.ts";
import { NetError } from "../../lib/error.ts";
import type { CheckedEnd } from "../api/policy-check.ts";
import type { PolicyProtocol } from "../model.ts";
import type { ProbedPort } from "../port.ts";
import { formatSubject } from "../selector.ts";
import type { SubjectIndex } from "../subject-index.ts";
import { describeWorkload, findSubjects, type IndexedSubject } from "../subjects.ts";
import type { Topology } from "./table-input.ts";

/** A client or server, with the addresses that it can use. */
export type Party = Pick<CheckedEnd, "name" | "service"> & { readonly addresses: readonly string[] } & (
    | { readonly kind: "workload"; readonly workload: IndexedSubject }
    /** `task` is set if the user named a task in host mode. */
    | { readonly kind: "node"; readonly node: string; readonly task?: IndexedSubject }
    | { readonly kind: "external" }
  );

export interface Target {
  readonly party: Party;
  readonly port: ProbedPort;
  /** Set if the target is a backend of a virtual IP. */
  readonly vip?: { readonly isShared: boolean };
}

export interface Directory {
  readonly state: ApiState;
  readonly index: Pick<SubjectIndex, "at" | "onNode">;
  readonly cluster: Cluster;
  readonly topology: Topology;
}

type Role = "client" | "server";

const MAX_QUOTED_LENGTH = 100;

/** Finds the addresses, nodes or workloads that a word names. Throws a NetError `not-found` or `invalid`. */
export function findClients(directory: Directory, word: string): Party[] {
  return findParties(directory, word, "client");
}

/** Like {@link findClients}, but a virtual IP with that port takes precedence, as in `ping` and `trace`. */
export function findTargets(directory: Directory, word: string, port: ProbedPort): Target[] {
  const backends = findBackends(directory, word, port);
  return backends.length > 0 ? backends : findParties(directory, word, "server").map((party) => ({ party, port }));
}

/** Lists the services that a word also names, but that lost to the meaning which selected `parties`. */
export function listOtherServices(directory: Directory, word: string, parties: readonly Party[]): string[] {
  if (tryParseIp(word) !== undefined) return [];
  const selected = new Set(parties.flatMap(listService));
  // The party of a pod has the service of the pod's first task.
  const isSelected = (workload: Workload): boolean =>
    selected.has(formatService(workload)) ||
    listParties(directory, [workload], "server")
      .flatMap(listService)
      .some((service) => selected.has(service));
  const workloads = matchWorkloads(directory.state.facts().inventory, word);
  return [...new Set(workloads.filter((each) => each.state !== "terminal" && !isSelected(each)).map(formatService))];
}

function listService(party: Party): string[] {
  const subject = party.kind === "workload" ? party.workload : party.kind === "node" ? party.task : undefined;
  return subject === undefined ? [] : [formatSubject(subject)];
}

/** Returns the container that a node's port is published for. */
export function findPublished(
  { index }: Directory,
  node: string,
  protocol: PolicyProtocol | "icmp",
  hostPort: number,
): { readonly party: Party; readonly port: number } | undefined {
  for (const workload of index.onNode(node)) {
    const port = workload.ports.find((each) => each.protocol === protocol && each.host === hostPort);
    if (port !== undefined) return { party: toWorkloadParty(workload), port: port.container };
  }
  return undefined;
}

function findParties(directory: Directory, word: string, role: Role): Party[] {
  const { nodes, inventory } = directory.state.facts();
  const ip = tryParseIp(word);
  if (ip !== undefined) return [findHolder(directory, formatIp(ip))];
  const named = [...nodes].filter(([id, { fact }]) => id === word || fact.body.name === word);
  if (named.length > 0) return named.map(([id]) => toNodeParty(directory, id, role));
  return selectService(directory, word, matchWorkloads(inventory, word), role);
}

/** Throws a NetError unless the workloads to which policies can apply belong to exactly one service. */
function selectService(directory: Directory, word: string, workloads: readonly Workload[], role: Role): Party[] {
  const usable = workloads.filter((workload) => listParties(directory, [workload], role).length > 0);
  const services = [...new Set(usable.map(formatService))];
  if (services.length === 1) return listParties(directory, usable, role);
  if (services.length > 1) throw ambiguousError(word, services);
  const kinds = role === "client" ? "node or address" : "node, address or virtual IP with that port";
  const quoted = JSON.stringify(word.slice(0, MAX_QUOTED_LENGTH));
  const tried = "check the connection";
  if (workloads.length > 0) {
    const reason = `${quoted} has no address on an overlay, so policies cannot select it`;
    throw new NetError("not-found", { tried, reason, remedy: "specify an address from `dcos-net ps`" });
  }
  const { remedy } = unknownWorkloadError(directory.state.facts().inventory, word);
  const reason = `${quoted} is not a known task, container, ${kinds}`;
  throw new NetError("not-found", { tried, reason, ...(remedy !== undefined && { remedy }) });
}

function listParties(directory: Directory, workloads: readonly Workload[], role: Role): Party[] {
  const { inventory } = directory.state.facts();
  // The tasks of a pod have the same subjects.
  const subjects = new Map(workloads.flatMap((each) => findSubjects(inventory, each)).map((each) => [each.id, each]));
  const onHost = workloads
    .filter(({ usesHostNetwork, state }) => usesHostNetwork && state === "running")
    .map((workload): Party => {
      const [task, party] = [describeWorkload(workload), toNodeParty(directory, workload.node, role)];
      const note = ` (host mode, counts as ${party.name})`;
      return { ...party, task, name: formatLegacyName(task) + note, service: formatSubject(task) + note };
    });
  return [...subjects.values().map(toWorkloadParty), ...onHost];
}

export function findHolder({ state, index, topology }: Directory, address: string): Party {
  const addresses = [address];
  const workload = index.at(address);
  if (workload !== undefined) return { ...toWorkloadParty(workload), addresses };
  // Every node has the gateway of a flat network, and a container reaches the one on its own node.
  for (const node of [topology.site.node, ...topology.nodes.keys()]) {
    const { own = [], gateways = [] } = topology.nodes.get(node) ?? {};
    if ([...own, ...gateways].some((ip) => formatIp(ip) === address)) {
      return { kind: "node", node, name: formatNodeName(state, node), addresses };
    }
  }
  return { kind: "external", name: address, addresses };
}

function findBackends(directory: Directory, name: string, port: ProbedPort): Target[] {
  const { state } = directory;
  const { protocol } = port;
  if (!("port" in port) || VIP_STATE.read(state)?.current() === undefined) return [];
  const { rows } = buildVipTrace(state, { name, port: port.port, protocol });
  return rows.flatMap((row) =>
    collectBackends(row).map((backend) => ({
      party: findHolder(directory, formatIp(backend.ip)),
      port: { protocol, port: backend.port },
      vip: { isShared: isSharedBackend(backend, row.service.protocol) },
    })),
  );
}

function toWorkloadParty(workload: IndexedSubject): Party {
  const [name, service] = [formatLegacyName(workload), formatSubject(workload)];
  return { kind: "workload", workload, name, service, addresses: workload.addresses };
}

function formatLegacyName({ name, framework }: IndexedSubject): string {
  return `${name}.${framework}`;
}

/** A node connects to containers from its tunnel address, and containers connect to its underlay address. */
function toNodeParty({ state, cluster }: Directory, node: string, role: Role): Party & { kind: "node" } {
  const vtep = role === "client" ? cluster.nodes.find(({ name }) => name === node)?.vtep : undefined;
  const tunnel = vtep && [vtep.ip, vtep.ip6].flatMap((prefix) => (prefix === undefined ? [] : formatIp(prefix.ip)));
  const addresses = tunnel ?? state.facts().nodes.get(node)?.fact.body.addresses ?? [];
  return { kind: "node", node, name: formatNodeName(state, node), addresses };
}

function formatNodeName(state: ApiState, node: string): string {
  return `node ${state.facts().nodes.get(node)?.fact.body.name ?? node}`;
}

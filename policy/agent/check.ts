import type { Flow, Refusal } from "../../agent/contracts/refusals.ts";
import { findOverlayContaining } from "../../cluster/networks/subnet.ts";
import { formatIp, formatPrefix, parseIp } from "../../lib/address.ts";
import { isMesosAgentPort } from "../../lib/dcos/mesos-agent-port.ts";
import { NetError } from "../../lib/error.ts";
import { forEachSliced } from "../../lib/scheduling/time-slice.ts";
import { explainBlock, explainPublished, explainUnshared, type NetworkBlock } from "../../overlay/explain-block.ts";
import type { NodeEnforcement } from "../api/policies.ts";
import type { CheckBody, CheckedEnd, CheckedPath, CheckQuery } from "../api/policy-check.ts";
import { evaluate } from "../evaluate.ts";
import { explainDecision } from "../explain.ts";
import { PolicyError } from "../fields.ts";
import type { Connection, ConnectionEnd, Decision, Policy } from "../model.ts";
import { formatProbedPort, type ProbedPort, readProbedPort, resolvePort } from "../port.ts";
import {
  type Directory,
  findClients,
  findHolder,
  findPublished,
  findTargets,
  listOtherServices,
  type Party,
  type Target,
} from "./check-ends.ts";

export interface CheckContext extends Directory {
  readonly policies: readonly Policy[];
  readonly nodes: readonly NodeEnforcement[];
}

/** The maximum number of clients, and of servers, in one check. */
const MAX_PARTIES = 32;
const TRIED = "check the connection";

/** Judges the connections from each client to each server that the query names. Throws a NetError. */
export async function checkConnection(context: CheckContext, query: CheckQuery): Promise<CheckBody> {
  const port = parsePort(query.port);
  const [clients, targets] = [findClients(context, query.from), findTargets(context, query.to, port)];
  const checked = clients.slice(0, MAX_PARTIES);
  const pairs = targets
    .slice(0, MAX_PARTIES)
    .flatMap((target) => selectAttachments(checked, target.party).map((client) => ({ client, target })));
  const paths: CheckedPath[] = [];
  await forEachSliced(pairs, ({ client, target }) => paths.push(...checkPair(context, client, target)));
  if (paths.length === 0) {
    const problem = "name" in port ? `${query.to} has no port ${query.port}, or ` : "";
    throw new NetError("not-found", { tried: TRIED, reason: `${problem}the two ends have no common address family` });
  }
  const allowed = paths.filter((path) => path.allowed).length;
  const otherServices = [
    { word: query.from, services: listOtherServices(context, query.from, clients) },
    { word: query.to, services: listOtherServers(context, query.to, targets) },
  ].filter(({ services }) => services.length > 0);
  return {
    result: allowed === paths.length ? "allowed" : allowed === 0 ? "refused" : "mixed",
    paths,
    omitted: Math.max(0, clients.length - MAX_PARTIES) + Math.max(0, targets.length - MAX_PARTIES),
    ...(otherServices.length > 0 && { otherServices }),
  };
}

/** Explains why a flow is refused, if the node that decides enforces its policies. `port` is the server's port. */
export function findRefusal(
  context: CheckContext,
  flow: Flow & { readonly client: string },
): (Refusal & Pick<CheckedPath, "port">) | undefined {
  const { protocol, isHostPort } = flow;
  const [client] = findClients(context, flow.client);
  const party = findHolder(context, flow.server);
  const ports = isHostPort && party.kind === "workload" ? party.workload.ports : [];
  const port = ports.find((each) => each.protocol === protocol && each.host === flow.port)?.container ?? flow.port;
  const [path] = client === undefined ? [] : checkPair(context, client, { party, port: { protocol, port } });
  if (path === undefined) return undefined;
  const refusing = [[path.egress, path.client] as const, [path.ingress, path.server] as const].flatMap(
    ([decision, { address }]) => {
      if (decision.outcome !== "refused") return [];
      const subject = toConnectionEnd(findHolder(context, address), address);
      return listWarnings(context, subject, decision).length === 0 ? decision : [];
    },
  );
  if (refusing.length === 0) return undefined;
  return {
    policies: [...new Set(refusing.flatMap(({ policies }) => policies))].sort(),
    explanation: refusing.map(({ explanation }) => explanation).join(", and "),
    client: path.client.service,
    server: path.server.service,
    port: path.port,
  };
}

function listOtherServers(context: CheckContext, word: string, targets: readonly Target[]): string[] {
  // A backend on a host port appears as its node, which does not show whose backend it is.
  if (targets.some(({ vip, party }) => vip !== undefined && party.kind !== "workload")) return [];
  const servers = targets.map(({ party }) => party);
  return listOtherServices(context, word, servers);
}

function parsePort(text: string): ProbedPort {
  try {
    return readProbedPort(/^\d+$/.test(text) ? `tcp/${text}` : text, []);
  } catch (error) {
    throw error instanceof PolicyError ? new NetError("invalid", { tried: TRIED, reason: error.message }) : error;
  }
}

/** A container that is attached to the server's network uses that attachment, and none of its others. */
function selectAttachments(clients: readonly Party[], server: Party): readonly Party[] {
  if (server.kind !== "workload") return clients;
  const containerOf = (party: Party) => party.kind === "workload" && party.workload.workloadId;
  const isNeighbor = (party: Party) => party.kind === "workload" && party.workload.network === server.workload.network;
  const neighbors = new Set(clients.filter(isNeighbor).map(containerOf));
  return clients.filter((party) => isNeighbor(party) || !neighbors.has(containerOf(party)));
}

/** Returns one path for each address family that both ends have. */
function checkPair(context: CheckContext, client: Party, target: Target): CheckedPath[] {
  const { party, port } = target;
  const named = party.kind === "node" ? party.task : party.kind === "workload" ? party.workload : undefined;
  const number = resolvePort(port, named?.ports ?? []);
  if (number === undefined) return [];
  const published = party.kind === "node" ? findPublished(context, party.node, port.protocol, number) : undefined;
  const server = published?.party ?? party;
  return [false, true].flatMap((isV6) => {
    const [from, dialed, to] = [client, party, server].map(({ addresses }) =>
      addresses.find((address) => address.includes(":") === isV6),
    );
    if (from === undefined || dialed === undefined || to === undefined) return [];
    const connection = {
      client: isMasqueraded(context, client, server)
        ? ({ kind: "external", address: from } as const)
        : toConnectionEnd(client, from),
      server: toConnectionEnd(server, to),
      protocol: port.protocol,
      port: published?.port ?? number,
    };
    const route = { client, from, dialed, target, isPublished: published !== undefined };
    const network = isToOpenMesosAgent(context, connection) ? undefined : findNetworkBlock(context, route);
    const ends = { client: toCheckedEnd(client, from), server: toCheckedEnd(server, to) };
    return { ...ends, ...judge(context, connection, network) };
  });
}

function judge(
  context: CheckContext,
  connection: Connection,
  network: NetworkBlock | undefined,
): Omit<CheckedPath, "client" | "server"> {
  const { policies, topology } = context;
  const { client, server } = connection;
  const dns = topology.site.dns.map(formatIp);
  const { allowed, egress, ingress } = evaluate(policies, connection, dns, isToOpenMesosAgent(context, connection));
  return {
    port: formatProbedPort(connection),
    allowed: allowed && network === undefined,
    egress: { ...egress, explanation: explainDecision(policies, "egress", egress) },
    ingress: { ...ingress, explanation: explainDecision(policies, "ingress", ingress) },
    ...(network && { network }),
    warnings: [...new Set([...listWarnings(context, client, egress), ...listWarnings(context, server, ingress)])],
  };
}

/** The settings of other nodes are unknown, so their Mesos agents count as closed. */
function isToOpenMesosAgent({ topology: { site } }: CheckContext, connection: Connection): boolean {
  const { client, server, protocol, port } = connection;
  if (!site.mesosAgent?.isOpen || client.kind !== "workload" || client.workload.node !== site.node) return false;
  const isLocal = server.kind === "node" && server.node === site.node;
  return isMesosAgentPort(site.mesosAgent, { address: server.address, protocol, port, isLocal });
}

interface Route {
  readonly client: Party;
  readonly from: string;
  /** The target's address, before a published port is translated. */
  readonly dialed: string;
  readonly target: Target;
  readonly isPublished: boolean;
}

/** Explains why an isolated, closed or internal overlay blocks the connection, if one does. */
function findNetworkBlock(context: CheckContext, route: Route): NetworkBlock | undefined {
  const { client, target, isPublished } = route;
  if (client.kind === "node" || target.vip?.isShared === true || isHostService(context, route)) return undefined;
  const networks = context.cluster.overlays.map(({ v4, v6, ...overlay }) => ({
    ...overlay,
    subnet: v4 && formatPrefix(v4.subnet),
    subnet6: v6 && formatPrefix(v6.subnet),
  }));
  const { party } = target;
  const isToHost = party.kind === "node" && client.kind === "workload" && party.node === client.workload.node;
  const connection = { from: parseIp(route.from), to: parseIp(route.dialed), isToHost };
  if (target.vip !== undefined) return explainUnshared(networks, connection);
  return isPublished ? explainPublished(networks, connection) : explainBlock(networks, connection);
}

/** The containers of every overlay can query their node's DNS server and ping their gateway. */
function isHostService({ topology }: CheckContext, { client, dialed, target: { port } }: Route): boolean {
  const gateways = client.kind === "workload" ? topology.nodes.get(client.workload.node)?.gateways : undefined;
  const isDns = "port" in port && port.port === 53 && port.protocol !== "sctp";
  const addresses = isDns ? topology.site.dns : port.protocol === "icmp" ? gateways : undefined;
  return addresses?.some((ip) => formatIp(ip) === dialed) === true;
}

/** A container on a single-host network has no identity on other nodes, which see the address of its node. */
function isMasqueraded({ cluster }: CheckContext, client: Party, server: Party): boolean {
  if (client.kind !== "workload" || server.kind !== "workload") return false;
  const { node, network } = client.workload;
  return node !== server.workload.node && !cluster.overlays.some(({ name }) => name === network);
}

function toCheckedEnd({ kind, name, service }: Party, address: string): CheckedEnd {
  return { kind, name, ...(service !== undefined && { service }), address };
}

function toConnectionEnd(party: Party, address: string): ConnectionEnd {
  if (party.kind === "workload") return { kind: "workload", workload: party.workload, address };
  return party.kind === "node" ? { kind: "node", node: party.node, address } : { kind: "external", address };
}

function listWarnings(context: CheckContext, end: ConnectionEnd, { outcome }: Decision): string[] {
  const isOnOverlay =
    end.address !== undefined && findOverlayContaining(context.cluster.overlays, parseIp(end.address)) !== undefined;
  if (end.kind === "external" && isOnOverlay) return [`no known task or container has the address ${end.address}`];
  if (end.kind !== "workload" || outcome === "open") return [];
  if (!isOnOverlay) return [`${end.address} is not on an overlay, so policies are not enforced for it`];
  const node = context.nodes.find(({ id }) => id === end.workload.node);
  if (node === undefined) return [`the host of ${end.address} is not a node, so it does not enforce policies`];
  return node.problem === undefined ? [] : [`policies are not enforced on node ${node.name}: ${node.problem.cause}`];
}

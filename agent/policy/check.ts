import type { NodeEnforcement } from "../../api/policies.ts";
import type { CheckBody, CheckedPath, CheckQuery } from "../../api/policy-check.ts";
import { formatIp, parseIp } from "../../lib/address.ts";
import { NetError } from "../../lib/error.ts";
import { forEachSliced } from "../../lib/time-slice.ts";
import { type Access, explainFence, type FenceEnd } from "../../overlay/fence.ts";
import { findOverlayContaining } from "../../overlay/subnet.ts";
import { evaluate } from "../../policy/evaluate.ts";
import { explainDecision } from "../../policy/explain.ts";
import { PolicyError } from "../../policy/fields.ts";
import type { Connection, Decision, Endpoint, Policy } from "../../policy/model.ts";
import { formatProbedPort, type ProbedPort, readProbedPort, resolvePort } from "../../policy/port.ts";
import { type Directory, findClients, findPublished, findTargets, type Party, type Target } from "./check-ends.ts";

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
    throw new NetError("not-found", { tried: TRIED, said: `${problem}the two ends have no common address family` });
  }
  const allowed = paths.filter((path) => path.allowed).length;
  return {
    result: allowed === paths.length ? "allowed" : allowed === 0 ? "refused" : "mixed",
    paths,
    omitted: Math.max(0, clients.length - MAX_PARTIES) + Math.max(0, targets.length - MAX_PARTIES),
  };
}

function parsePort(text: string): ProbedPort {
  try {
    return readProbedPort(/^\d+$/.test(text) ? `tcp/${text}` : text, []);
  } catch (error) {
    throw error instanceof PolicyError ? new NetError("invalid", { tried: TRIED, said: error.message }) : error;
  }
}

/** A container that is attached to the server's network uses that attachment, and none of its others. */
function selectAttachments(clients: readonly Party[], server: Party): readonly Party[] {
  if (server.kind !== "workload") return clients;
  const containerOf = (party: Party) => party.kind === "workload" && `${party.workload.node} ${party.workload.taskId}`;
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
      client: toEndpoint(client, from),
      server: toEndpoint(server, to),
      protocol: port.protocol,
      port: published?.port ?? number,
    };
    const access = findAccess(context, connection, target, published !== undefined);
    const ends = {
      client: { kind: client.kind, name: client.name, address: from },
      server: { kind: server.kind, name: server.name, address: to },
    };
    return { ...ends, ...judge(context, connection, access) };
  });
}

function judge(context: CheckContext, connection: Connection, access: Access): Omit<CheckedPath, "client" | "server"> {
  const { policies, topology } = context;
  const { client, server } = connection;
  const { allowed, egress, ingress } = evaluate(policies, connection, topology.site.dns.map(formatIp));
  const network = explainFence(toFenceEnd(context, client), toFenceEnd(context, server), access);
  return {
    port: formatProbedPort(connection),
    allowed: allowed && network === undefined,
    egress: { ...egress, explanation: explainDecision(policies, "egress", egress) },
    ingress: { ...ingress, explanation: explainDecision(policies, "ingress", ingress) },
    ...(network && { network }),
    warnings: [...new Set([...listWarnings(context, client, egress), ...listWarnings(context, server, ingress)])],
  };
}

function findAccess({ topology }: CheckContext, connection: Connection, { vip }: Target, isPublished: boolean): Access {
  const { client, server, protocol, port } = connection;
  if (vip !== undefined) return { kind: "vip", isShared: vip.isShared };
  const node = client.kind === "workload" ? client.workload.node : undefined;
  if (isPublished) {
    return { kind: "published", isOnClientNode: server.kind === "workload" && server.workload.node === node };
  }
  const isDns = port === 53 && protocol !== "sctp";
  const services = isDns ? topology.site.dns : protocol === "icmp" ? topology.nodes.get(node ?? "")?.gateways : [];
  return { kind: services?.some((ip) => formatIp(ip) === server.address) ? "host-service" : "direct" };
}

function toEndpoint(party: Party, address: string): Endpoint {
  if (party.kind === "workload") return { kind: "workload", workload: party.workload, address };
  return party.kind === "node" ? { kind: "node", node: party.node, address } : { kind: "external", address };
}

function toFenceEnd({ cluster }: CheckContext, { kind, address }: Endpoint): FenceEnd {
  if (kind === "node") return "node";
  return (address === undefined ? undefined : findOverlayContaining(cluster.overlays, parseIp(address))) ?? "outside";
}

function listWarnings(context: CheckContext, end: Endpoint, { outcome }: Decision): string[] {
  const isOnOverlay = typeof toFenceEnd(context, end) !== "string";
  if (end.kind === "external" && isOnOverlay) return [`no known task or container has the address ${end.address}`];
  if (end.kind !== "workload" || outcome === "open") return [];
  if (!isOnOverlay) return [`${end.address} is not on an overlay, so policies are not enforced for it`];
  const node = context.nodes.find(({ id }) => id === end.workload.node);
  if (node === undefined) return [`the host of ${end.address} is not a node, so it does not enforce policies`];
  return node.problem === undefined ? [] : [`policies are not enforced on node ${node.name}: ${node.problem.cause}`];
}

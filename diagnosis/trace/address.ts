import { findNodeByAddress, type NodeEntry } from "../../agent/http/nodes.ts";
import type { TaskEntry } from "../../agent/http/tasks.ts";
import type { WorkloadEntry, WorkloadPage } from "../../agent/http/workloads.ts";
import { formatReplica, shortenId } from "../../inventory/workload.ts";
import type { RouteLookupResult } from "../../kernel/routing/route-lookup.ts";
import type { ProbeResult } from "../../kernel/sockets/probe.ts";
import { findPortTarget } from "../../l4lb/api/vip-trace.ts";
import { formatIp, type Ip } from "../../lib/address.ts";
import { asNetError, NetError } from "../../lib/error.ts";
import { formatEndpoint } from "../../lib/net/endpoint.ts";
import { foreignNetworkOf } from "../foreign-networks.ts";
import { diagnoseClosedNetwork } from "./closed.ts";
import { explainConnection, traceIngress } from "./connect.ts";
import type { TraceContext } from "./context.ts";
import { buildDirectHops } from "./direct.ts";
import { buildEncryptionHops } from "./encryption.ts";
import { type Hop, isClean } from "./hop.ts";
import { acceptsLargeRequest, traceLargeRequest } from "./large-request.ts";
import type { TraceOrigin } from "./origin.ts";
import { tracePings } from "./ping-hop.ts";
import { type Connection, connect } from "./probe.ts";
import { traceRepeatedly } from "./repeat.ts";
import { buildNoRouteHop, findRoute } from "./route.ts";
import { traceStaleFlows } from "./stale-flows.ts";

/** Web servers expect many connections. On other ports of a host, a firewall may ban a client that opens many. */
const WEB_PORTS: ReadonlySet<number> = new Set([80, 443, 8000, 8080, 8443]);

export type Port = Pick<Connection, "protocol" | "port">;

export interface Target {
  readonly ip: Ip;
  /** The ports to probe. If empty, the target is only pinged. */
  readonly ports: readonly Port[];
  /** The tasks that use this address. */
  readonly tasks: readonly TaskEntry[];
  /** The running tasks of the node that has this address. They can publish host ports on it. */
  readonly hosted: readonly TaskEntry[];
}

interface Attempt {
  readonly connection: Connection;
  readonly first: ProbeResult;
}

/** Traces the path to an address: its owner, the route, the ports, and small and full-size packets. */
export async function traceTarget(context: TraceContext, origin: TraceOrigin, target: Target): Promise<Hop[]> {
  const { ip, ports } = target;
  const address = formatIp(ip);
  const route = findRoute(origin, ip);
  const block = diagnoseClosedNetwork(context, origin, ip);
  const blocked = block && {
    hop: "filter",
    ok: false,
    text: block.cause,
    ...(block.remedy && { remedy: block.remedy }),
  };
  const hops = [
    ...(context.hasAgent ? [await buildOwnerHop(context, target)] : []),
    ...buildEncryptionHops(context, origin, address),
  ];
  if (route === undefined) return [...hops, blocked ?? (await buildNoRouteHop(context, origin, ip))];
  hops.push(buildRouteHop(origin, route), ...buildDirectHops(context.kernel, origin, ip));
  const attempts = await Promise.all(
    ports
      .map((port) => toConnection(target, port))
      .map(async (connection) => ({ connection, first: await connect(origin, connection) })),
  );
  const isReached = attempts.some(({ first }) => first.result === "connected");
  if (blocked !== undefined && !isReached && ports.length > 0) return [...hops, blocked];
  const probed = await traceAttempts(context, origin, ip, attempts);
  if (ports.length > 0) return [...hops, ...probed];
  if (blocked !== undefined && !probed.some(({ verified }) => verified)) return [...hops, blocked];
  context.missing.add(`no TCP connection to ${address} was tested; add a port to test one`);
  return [...hops, ...probed];
}

async function traceAttempts(context: TraceContext, origin: TraceOrigin, ip: Ip, attempts: readonly Attempt[]) {
  const hops: Hop[] = [];
  for (const each of attempts) hops.push(...(await tracePort(context, origin, each)));
  // A refusal shows that the path works, so lost pings are no second failure.
  const isWorking = hops.every(({ ok, result }) => ok || result === "ECONNREFUSED");
  const reached = attempts.flatMap(({ connection, first }) => (first.result === "connected" ? connection : []));
  const http = hops.every(isClean) ? reached.find(acceptsLargeRequest) : undefined;
  const large = http && (await traceLargeRequest(context, origin, http));
  if (large?.ok === false) return [...hops, large];
  const [connection] = reached;
  const pings = await tracePings(context, origin, {
    ip,
    ports: attempts.length === 0 ? "none" : isWorking ? "reached" : "failed",
    passesLargeRequest: large !== undefined,
    confirmLoss: connection && (() => traceRepeatedly(context, origin, connection)),
  });
  return [...hops, ...pings];
}

async function tracePort(context: TraceContext, origin: TraceOrigin, { connection, first }: Attempt): Promise<Hop[]> {
  const { ip, port, protocol, servers } = connection;
  const isAnswered = first.result === "connected";
  const refusal = isAnswered ? undefined : await context.findPolicyRefusal(origin, formatIp(ip), `${protocol}/${port}`);
  const hop = refusal ?? (await explainConnection(context, origin, connection, first));
  if (!isClean(hop)) return [hop];
  const isRepeated = isAnswered && (servers !== undefined || WEB_PORTS.has(port));
  const loss = isRepeated ? await traceRepeatedly(context, origin, connection) : undefined;
  return [
    hop,
    ...(loss === undefined ? [] : [loss]),
    ...(await traceStaleFlows(context, connection)),
    ...(origin.isContainer ? [] : await traceIngress(context, connection)),
  ];
}

function toConnection({ ip, tasks, hosted }: Target, { protocol, port }: Port): Connection {
  const name = `${formatEndpoint({ ip, port })}${protocol === "udp" ? "/udp" : ""}`;
  const connection = { hop: "connect", name, protocol, ip, port };
  for (const task of hosted) {
    const target = findPortTarget(task, protocol, ip, port);
    if (target === undefined) continue;
    const published = `${name} (host port of task ${shortenId(task.id)})`;
    return { ...connection, name: published, servers: target.addresses, containerPort: target.port };
  }
  // A node's address can also have ports that no task declares.
  const isContainer = tasks.some(({ state }) => state === "running") && hosted.length === 0;
  return isContainer ? { ...connection, servers: [formatIp(ip)] } : connection;
}

async function buildOwnerHop(context: TraceContext, { ip, tasks }: Target): Promise<Hop> {
  const { nodes, kernel } = context;
  const address = formatIp(ip);
  const node = findNodeByAddress(nodes, address);
  // A task that has ended can still list an address that another task now uses.
  const task = tasks.find(({ state }) => state === "running") ?? tasks[0];
  const on = node === undefined ? "" : node.self === true ? " on this node" : ` on ${node.hostname}`;
  const holder = await fetchHolder(context, address);
  if (task !== undefined) {
    const hasContainerId = holder?.runtimeId === task.id && holder.instance !== task.id;
    const name = hasContainerId ? formatReplica(holder) : shortenId(task.id);
    const text = `${address} is task ${name}${on}, ${task.state}${describeReachability(task, node)}`;
    return { hop: "task", ok: task.state === "running", text };
  }
  if (node?.addresses.includes(address)) return { hop: "node", ok: true, text: `${address} is node ${node.hostname}` };
  if (holder !== undefined)
    return { hop: "address", ok: true, text: `${address} is container ${formatReplica(holder)} on ${holder.nodeName}` };
  if (node !== undefined) {
    const text = `${address} is in the overlay${on}, but no known workload has it`;
    return { hop: "address", ok: true, text };
  }
  const route = findRoute({ kernel }, ip);
  const foreign = foreignNetworkOf((route && kernel.linkAt(route.link)?.name) ?? "");
  const where = foreign === undefined ? "" : `, in a network managed by ${foreign}`;
  return { hop: "address", ok: true, text: `${address} is outside the cluster${where}` };
}

function describeReachability({ reachable }: TaskEntry, node: Pick<NodeEntry, "status"> | undefined): string {
  if (reachable === false) return ", but unreachable";
  return node?.status === "unreachable" ? " when its agent last reported" : "";
}

/** Returns undefined if the agent has no inventory. Another node's local network can have the same address. */
async function fetchHolder({ query, nodes }: TraceContext, address: string): Promise<WorkloadEntry | undefined> {
  const page = await query(`/v1/workloads?${new URLSearchParams({ name: address, all: "true" })}`).catch(asNetError);
  if (page instanceof NetError) return undefined;
  const self = nodes.find((node) => node.self)?.id;
  return (page as WorkloadPage).workloads.find(
    ({ node, state, addresses }) =>
      state !== "terminal" &&
      addresses.some((each) => each.address === address && (each.scope !== "node" || node === self)),
  );
}

function buildRouteHop(origin: TraceOrigin, route: RouteLookupResult): Hop {
  const name = origin.kernel.linkAt(route.link)?.name ?? `link ${route.link}`;
  return { hop: "route", ok: true, text: `packets from ${origin.name} leave through ${name}` };
}

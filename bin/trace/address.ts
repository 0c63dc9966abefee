import { limitProbeSize } from "../../agent/diagnosis/tunnel-probes.ts";
import { findNodeByAddress } from "../../api/nodes.ts";
import type { TaskEntry } from "../../api/tasks.ts";
import { findPortTarget } from "../../api/vip-trace.ts";
import { quoteWord } from "../../diagnosis/evidence/wording.ts";
import { foreignNetworkOf } from "../../diagnosis/foreign-networks.ts";
import { formatEndpoint } from "../../dns/endpoint.ts";
import { lookUpRoutes, type RouteLookupResult } from "../../kernel/route-lookup.ts";
import type { ProbeResult } from "../../l4lb/probe.ts";
import { formatIp, type Ip } from "../../lib/address.ts";
import { diagnoseClosedNetwork } from "./closed.ts";
import { type Connection, connect, explainConnection, traceIngress } from "./connect.ts";
import type { TraceContext } from "./context.ts";
import { buildEncryptionHops } from "./encryption.ts";
import type { Hop } from "./hop.ts";
import { findGateway, type TraceOrigin } from "./origin.ts";
import { tracePings } from "./ping-hop.ts";
import { buildFailedHop, explainFailure } from "./reasons.ts";

const MAX_PING_BYTES = 9000;

export interface Target {
  readonly ip: Ip;
  /** The TCP ports to probe. If empty, the target is only pinged. */
  readonly ports: readonly number[];
  /** The tasks that use this address. */
  readonly tasks: readonly TaskEntry[];
  /** The running tasks of the node that has this address. They can publish host ports on it. */
  readonly hosted: readonly TaskEntry[];
}

/** Traces the path to an address: its owner, the route, TCP connections, and small and full-size pings. */
export async function traceTarget(context: TraceContext, origin: TraceOrigin, target: Target): Promise<Hop[]> {
  const { ip, ports } = target;
  const address = formatIp(ip);
  const [route] = origin.kernel.enter(() => lookUpRoutes([{ to: ip }]));
  const block = diagnoseClosedNetwork(context, origin, ip);
  const blocked = block && {
    hop: "filter",
    ok: false,
    text: block.cause,
    ...(block.remedy && { remedy: block.remedy }),
  };
  const hops = [
    ...(context.hasAgent ? [buildOwnerHop(context, target)] : []),
    ...buildEncryptionHops(context, origin, address),
  ];
  if (route === undefined) return [...hops, blocked ?? buildNoRouteHop(context, origin, ip)];
  hops.push(buildRouteHop(origin, route));
  const attempts = await Promise.all(
    ports
      .map((port) => toConnection(target, port))
      .map(async (connection) => ({ connection, first: await connect(origin, connection) })),
  );
  const reached = attempts.flatMap(({ connection, first }) => (first.result === "connected" ? connection : []));
  if (blocked !== undefined && reached.length === 0 && ports.length > 0) return [...hops, blocked];
  for (const { connection, first } of attempts)
    hops.push(...(await buildConnectHops(context, origin, connection, first)));
  const pings = await buildPingHops(context, origin, { ...target, route, reached });
  if (ports.length > 0) return [...hops, ...pings];
  if (blocked !== undefined && !pings.some(({ verified }) => verified)) return [...hops, blocked];
  context.missing.add(`no TCP connection to ${address} was tested; add a port to test one`);
  return [...hops, ...pings];
}

async function buildConnectHops(
  context: TraceContext,
  origin: TraceOrigin,
  connection: Connection,
  first: ProbeResult,
) {
  const { ip, port } = connection;
  const refusal =
    first.result === "connected" ? undefined : await context.findPolicyRefusal(origin, formatIp(ip), `tcp/${port}`);
  const hop = refusal ?? (await explainConnection(context, origin, connection, first));
  return [hop, ...(hop.ok && !origin.isContainer ? await traceIngress(context, connection) : [])];
}

async function buildPingHops(
  context: TraceContext,
  origin: TraceOrigin,
  { ip, ports, route, reached }: Target & { readonly route: RouteLookupResult; readonly reached: Connection[] },
): Promise<Hop[]> {
  if (ip.family === 6) return [];
  const link = origin.kernel.linkAt(route.link);
  const full = link?.kind === "vxlan" ? limitProbeSize(context.config, link.mtu) : (link?.mtu ?? 1280);
  const isOnlyProbe = ports.length === 0;
  return tracePings(context, origin, { ip, mtu: Math.min(full, MAX_PING_BYTES), reached, isOnlyProbe });
}

function toConnection({ ip, hosted }: Target, port: number): Connection {
  const connection = { hop: "connect", name: formatEndpoint({ ip, port }), ip, port };
  for (const task of hosted) {
    const target = findPortTarget(task, "tcp", ip, port);
    if (target === undefined) continue;
    const name = `${connection.name} (host port of task ${task.id})`;
    return { ...connection, name, servers: target.addresses, containerPort: target.port };
  }
  return connection;
}

function buildOwnerHop({ nodes, kernel }: TraceContext, { ip, tasks }: Target): Hop {
  const address = formatIp(ip);
  const node = findNodeByAddress(nodes, address);
  const [task] = tasks;
  const on = node === undefined ? "" : node.self === true ? " on this node" : ` on ${node.hostname}`;
  if (task !== undefined)
    return { hop: "task", ok: task.state === "running", text: `${address} is task ${task.id}${on}, ${task.state}` };
  if (node?.addresses.includes(address)) return { hop: "node", ok: true, text: `${address} is node ${node.hostname}` };
  if (node !== undefined)
    return { hop: "address", ok: true, text: `${address} is in the overlay${on}; no task uses this address` };
  const foreign = foreignNetworkOf(findOutgoingLink(kernel, ip) ?? "");
  const where = foreign === undefined ? "" : `, in a network managed by ${foreign}`;
  return { hop: "address", ok: true, text: `${address} is outside the cluster${where}` };
}

/** Returns this node's outgoing interface for an address. */
function findOutgoingLink(kernel: TraceContext["kernel"], to: Ip): string | undefined {
  const [route] = kernel.enter(() => lookUpRoutes([{ to }]));
  return route && kernel.linkAt(route.link)?.name;
}

function buildRouteHop(origin: TraceOrigin, route: RouteLookupResult): Hop {
  const name = origin.kernel.linkAt(route.link)?.name ?? `link ${route.link}`;
  return { hop: "route", ok: true, text: `packets from ${origin.name} leave through ${name}` };
}

/** `name` describes the destination. */
export function buildNoRouteHop(context: TraceContext, origin: TraceOrigin, ip: Ip, name = formatIp(ip)): Hop {
  const text = `${origin.name} has no route to ${name}`;
  const hasDefault = origin.kernel.routes({ family: ip.family }).some(({ dst }) => dst.length === 0);
  const gateway = ip.family === 4 && !hasDefault ? findGateway(context.kernel, origin) : undefined;
  if (gateway === undefined || origin.netns === undefined)
    return buildFailedHop("route", text, explainFailure(context, { address: formatIp(ip), capture: undefined }));
  const remedy = `add a default route: \`nsenter --net=${quoteWord(origin.netns)} ip route add default via ${gateway}\``;
  return { hop: "route", ok: false, text, remedy };
}

import { limitProbeSize } from "../../agent/diagnosis/tunnel-probes.ts";
import type { TaskEntry } from "../../api/tasks.ts";
import { readForeignRules } from "../../diagnosis/firewall/read.ts";
import type { Flow } from "../../diagnosis/firewall/ruleset.ts";
import { evaluateRuleset } from "../../diagnosis/firewall/verdict.ts";
import { foreignNetworkOf } from "../../diagnosis/foreign-networks.ts";
import { formatEndpoint } from "../../dns/endpoint.ts";
import { isDcosMode } from "../../host/settings/dcos-mode.ts";
import { lookUpRoutes, type RouteLookupResult } from "../../kernel/route-lookup.ts";
import { probe } from "../../l4lb/probe.ts";
import { formatIp, type Ip } from "../../lib/address.ts";
import { systemClock } from "../../lib/clock.ts";
import { diagnoseClosedNetwork } from "./closed.ts";
import { buildEncryptionHops } from "./encryption.ts";
import type { Hop } from "./hop.ts";
import { findGateway, type TraceOrigin } from "./origin.ts";
import { type PingResult, pingAll } from "./ping.ts";
import { explainFailure, findNodeByAddress, type TraceContext } from "./reasons.ts";

const CONNECT_MS = 2000;
/** The tolerated fraction of lost pings. */
const MAX_LOSS = 0.1;

export interface Target {
  readonly ip: Ip;
  /** The TCP ports to probe. If empty, the target is only pinged. */
  readonly ports: readonly number[];
  /** The tasks that use this address. */
  readonly tasks: readonly TaskEntry[];
}

/**
 * Traces the path to an address: its owner, the route, other programs' firewall rules, small and full-size pings, and
 * TCP connections. Stops early if no route exists. If a restricted network explains a failure, that explanation
 * replaces the failed hops.
 */
export async function traceTarget(context: TraceContext, origin: TraceOrigin, target: Target): Promise<Hop[]> {
  const owner = buildOwnerHop(context, target);
  const hops = await tracePath(context, origin, target);
  const block = hops.some(({ ok }) => !ok) ? diagnoseClosedNetwork(context, origin, target.ip) : undefined;
  if (block === undefined || hops.some(({ hop, ok }) => hop === "connect" && ok)) {
    return [owner, ...(await explainByPolicy(context, origin, target, hops))];
  }
  return [owner, ...hops.filter(({ ok }) => ok), { hop: "filter", ok: false, text: block.cause, remedy: block.remedy }];
}

/** Replaces each failed probe that a policy refuses with the reason. */
function explainByPolicy(context: TraceContext, origin: TraceOrigin, target: Target, hops: Hop[]): Promise<Hop[]> {
  const address = formatIp(target.ip);
  const connects = hops.filter(({ hop }) => hop === "connect");
  const explain = async (hop: Hop): Promise<Hop> => {
    if (hop.ok || (hop.hop !== "ping" && hop.hop !== "connect")) return hop;
    const port = hop.hop === "ping" ? "icmp" : `tcp/${target.ports[connects.indexOf(hop)]}`;
    const refusal = await context.findPolicyRefusal(origin, address, port);
    if (refusal === undefined || hop.hop === "connect" || connects.length === 0) return refusal ?? hop;
    return { hop: "ping", ok: true, text: `network policy refuses pings to ${address}` };
  };
  return Promise.all(hops.map(explain));
}

async function tracePath(context: TraceContext, origin: TraceOrigin, target: Target): Promise<Hop[]> {
  const address = formatIp(target.ip);
  const hops = buildEncryptionHops(context, origin, address);
  const route = origin.kernel.enter(() => lookUpRoutes([{ to: target.ip }]))[0];
  hops.push(buildRouteHop(context, origin, address, route));
  if (route === undefined) return hops;
  if (!isDcosMode(context.config)) hops.push(...buildFirewallHops(context, origin, target));
  const link = origin.kernel.linkAt(route.link);
  const full = link?.kind === "vxlan" ? limitProbeSize(context.config, link.mtu) : (link?.mtu ?? 1280);
  const connected = await Promise.all(target.ports.map((port) => connect(context, origin, target.ip, port)));
  const isReached = connected.some(({ ok }) => ok);
  if (target.ip.family === 4) {
    const pinged = await pingAll(origin.kernel, target.ip, Math.min(full, 9000));
    hops.push(...buildPingHops(context, address, pinged, isReached));
  }
  return [...hops, ...connected];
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

function buildRouteHop(
  context: TraceContext,
  origin: TraceOrigin,
  address: string,
  route: RouteLookupResult | undefined,
): Hop {
  if (route === undefined) {
    const gateway = findGateway(context.kernel, origin);
    const remedy =
      gateway === undefined
        ? "add a default route: `ip route add default via GATEWAY`"
        : `run \`ip route add default via ${gateway}\` in the container's network namespace`;
    return { hop: "route", ok: false, text: `${origin.name} has no route to ${address}`, remedy };
  }
  const misrouted = context.findings.find(({ kind }) => kind === "detour");
  const reason = misrouted && explainFailure({ ...context, findings: [misrouted] }, address, undefined);
  if (reason !== undefined) return { hop: "route", ok: false, text: reason.cause, remedy: reason.remedy };
  const name = origin.kernel.linkAt(route.link)?.name ?? `link ${route.link}`;
  return { hop: "route", ok: true, text: `packets from ${origin.name} leave through ${name}` };
}

/** Evaluates other programs' firewall rules on this node for the target address and port. */
function buildFirewallHops({ kernel }: TraceContext, origin: TraceOrigin, { ip, ports }: Target): Hop[] {
  const [port] = ports;
  const outgoing = findOutgoingLink(kernel, ip);
  const incoming = origin.address && findOutgoingLink(kernel, origin.address);
  const flow: Flow = {
    hook: incoming === undefined ? "output" : "forward",
    to: formatIp(ip),
    protocol: "tcp",
    ...(incoming !== undefined && { incoming }),
    ...(outgoing !== undefined && { outgoing }),
    ...(origin.address && { from: formatIp(origin.address) }),
    ...(port !== undefined && { port }),
  };
  const { dropper } = evaluateRuleset(kernel.enter(readForeignRules), flow);
  if (dropper === undefined) return [];
  const { family, table, chain, text } = dropper;
  const match = `${ip.family === 4 ? "ip" : "ip6"} daddr ${formatIp(ip)}`;
  return [
    {
      hop: "filter",
      ok: false,
      text: `\`${text}\` in chain ${chain} (table ${family} ${table}) drops the traffic on this node`,
      remedy: `allow the traffic: \`nft insert rule ${family} ${table} ${chain} ${match} accept\``,
    },
  ];
}

function buildPingHops(context: TraceContext, address: string, pinged: PingResult, isReached: boolean): Hop[] {
  const { sent, answered, full, delayMs = 0 } = pinged;
  const broken = (text: string): Hop => {
    const reason = explainFailure(context, address, undefined);
    const explanation = reason === undefined ? "" : `: ${reason.cause}`;
    return { hop: "ping", ok: false, text: `${text}${explanation}`, ...(reason && { remedy: reason.remedy }) };
  };
  if (answered === 0) {
    if (isReached) return [{ hop: "ping", ok: true, text: `${address} does not answer pings but accepts connections` }];
    return [broken(`${address} answered none of ${sent} pings`)];
  }
  if (answered < sent * (1 - MAX_LOSS)) return [broken(`${sent - answered} of ${sent} pings to ${address} were lost`)];
  if (full.answered === 0) return [broken(`pings of ${full.bytes} bytes are lost, but small pings succeed`)];
  const text = `${answered} of ${sent} answered in ${delayMs.toFixed(1)} ms; packets of ${full.bytes} bytes pass`;
  return [{ hop: "ping", ok: true, text }];
}

async function connect(context: TraceContext, origin: TraceOrigin, ip: Ip, port: number): Promise<Hop> {
  const { result, milliseconds } = await probe({ kernel: origin.kernel, clock: systemClock }, ip, port, CONNECT_MS);
  const address = formatIp(ip);
  const name = formatEndpoint({ ip, port });
  if (result === "connected")
    return { hop: "connect", ok: true, text: `${name} accepted a connection in ${milliseconds.toFixed(1)} ms` };
  const outcome =
    result === "ECONNREFUSED" ? "refuses connections" : result === "no answer" ? "does not respond" : result;
  const reason = explainFailure(context, address, port);
  const node = findNodeByAddress(context.nodes, address);
  const fallbackRemedy =
    node === undefined || node.self === true
      ? "check that the application is running and listening on this address"
      : `run \`dcos-net trace ${address}:${port}\` on ${node.hostname} to find the application's listen address`;
  return {
    hop: "connect",
    ok: false,
    text: `${name} ${outcome}${reason === undefined ? "" : `: ${reason.cause}`}`,
    remedy: reason?.remedy ?? fallbackRemedy,
  };
}

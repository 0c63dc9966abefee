import type { TaskEntry } from "../../api/tasks.ts";
import { readForeignRules } from "../../diagnosis/firewall/read.ts";
import type { Flow } from "../../diagnosis/firewall/ruleset.ts";
import { verdictOf } from "../../diagnosis/firewall/verdict.ts";
import { foreignNetworkOf } from "../../diagnosis/foreign-networks.ts";
import { lookUpRoutes, type RouteTaken } from "../../kernel/route-lookup.ts";
import { probe } from "../../l4lb/probe.ts";
import { formatIp, type Ip } from "../../lib/address.ts";
import { systemClock } from "../../lib/clock.ts";
import type { Hop } from "./hop.ts";
import { type Pinged, pingAll } from "./ping.ts";
import { gatewayFor, type Place } from "./place.ts";
import { type Known, nodeWith, reasonFor } from "./reasons.ts";

const CONNECT_MS = 2000;
/** Share of pings that may be lost. */
const LOSS = 0.1;

export interface Target {
  readonly ip: Ip;
  /** Ports of TCP to connect to; none: pings alone are tried. */
  readonly ports: readonly number[];
  /** At that address. */
  readonly tasks: readonly TaskEntry[];
}

/** Walks from a place to an address: whose it is, the way that the kernel takes, other programs' firewall rules, small
 *  and full-sized pings, and connections. Ends at the first hop that leads nowhere. */
export async function walkTo(known: Known, place: Place, target: Target): Promise<Hop[]> {
  const address = formatIp(target.ip);
  const hops: Hop[] = [whoseHop(known, target)];
  const taken = place.kernel.enter(() => lookUpRoutes([{ to: target.ip }]))[0];
  hops.push(routeHop(known, place, address, taken));
  if (taken === undefined) return hops;
  hops.push(...firewallHops(known, place, target));
  const full = place.kernel.linkAt(taken.link)?.mtu ?? 1280;
  const connected = await Promise.all(target.ports.map((port) => connect(known, place, target.ip, port)));
  const isReached = connected.some(({ ok }) => ok);
  if (target.ip.family === 4) {
    const pinged = await pingAll(place.kernel, target.ip, Math.min(full, 9000));
    hops.push(...pingHops(known, address, pinged, isReached));
  }
  return [...hops, ...connected];
}

function whoseHop({ nodes, kernel }: Known, { ip, tasks }: Target): Hop {
  const address = formatIp(ip);
  const node = nodeWith(nodes, address);
  const [task] = tasks;
  const on = node === undefined ? "" : node.self === true ? " on this node" : ` on ${node.hostname}`;
  if (task !== undefined)
    return { hop: "task", ok: task.state === "running", text: `${address} is task ${task.id}${on}, ${task.state}` };
  if (node?.addresses.includes(address)) return { hop: "node", ok: true, text: `${address} is node ${node.hostname}` };
  if (node !== undefined)
    return { hop: "address", ok: true, text: `${address} is in the overlay${on}; no task has it` };
  const foreign = foreignNetworkOf(linkTo(kernel, ip) ?? "");
  const where = foreign === undefined ? "" : `, in the network of ${foreign}`;
  return { hop: "address", ok: true, text: `${address} is outside the cluster${where}` };
}

/** By which link this node sends to an address. */
function linkTo(kernel: Known["kernel"], to: Ip): string | undefined {
  const [way] = kernel.enter(() => lookUpRoutes([{ to }]));
  return way && kernel.linkAt(way.link)?.name;
}

function routeHop(known: Known, place: Place, address: string, taken: RouteTaken | undefined): Hop {
  if (taken === undefined) {
    const gateway = gatewayFor(known.kernel, place);
    const remedy =
      gateway === undefined
        ? "give it one: `ip route add default via GATEWAY`"
        : `it needs one through its node: \`ip route add default via ${gateway}\` in its network namespace`;
    return { hop: "route", ok: false, text: `${place.name} has no route to ${address}`, remedy };
  }
  const detour = known.findings.find(({ kind }) => kind === "detour");
  const reason = detour && reasonFor({ ...known, findings: [detour] }, address, undefined);
  if (reason !== undefined) return { hop: "route", ok: false, text: reason.cause, remedy: reason.remedy };
  const name = place.kernel.linkAt(taken.link)?.name ?? `link ${taken.link}`;
  return { hop: "route", ok: true, text: `packets from ${place.name} leave by ${name}` };
}

/** Rules of other programs on this node, for this very address and port. */
function firewallHops({ kernel }: Known, place: Place, { ip, ports }: Target): Hop[] {
  const [port] = ports;
  const outgoing = linkTo(kernel, ip);
  const incoming = place.address && linkTo(kernel, place.address);
  const flow: Flow = {
    hook: incoming === undefined ? "output" : "forward",
    to: formatIp(ip),
    protocol: "tcp",
    ...(incoming !== undefined && { incoming }),
    ...(outgoing !== undefined && { outgoing }),
    ...(place.address && { from: formatIp(place.address) }),
    ...(port !== undefined && { port }),
  };
  const { dropper } = verdictOf(kernel.enter(readForeignRules), flow);
  if (dropper === undefined) return [];
  const { family, table, chain, text } = dropper;
  return [
    {
      hop: "filter",
      ok: false,
      text: `\`${text}\` in chain ${chain} (table ${family} ${table}) drops it on this node`,
      remedy: `let it pass: \`nft insert rule ${family} ${table} ${chain} ip daddr ${formatIp(ip)} accept\``,
    },
  ];
}

function pingHops(known: Known, address: string, pinged: Pinged, isReached: boolean): Hop[] {
  const { sent, answered, full, delayMs = 0 } = pinged;
  const broken = (text: string): Hop => {
    const reason = reasonFor(known, address, undefined);
    const why = reason === undefined ? "" : `: ${reason.cause}`;
    return { hop: "ping", ok: false, text: `${text}${why}`, ...(reason && { remedy: reason.remedy }) };
  };
  if (answered === 0) {
    if (isReached) return [{ hop: "ping", ok: true, text: `${address} answers no pings, but takes connections` }];
    return [broken(`${address} answers none of ${sent} pings`)];
  }
  if (answered < sent * (1 - LOSS)) return [broken(`${sent - answered} of ${sent} pings of ${address} are lost`)];
  if (full.answered === 0) return [broken(`pings of ${full.bytes} bytes don't pass, small ones do`)];
  const text = `${answered} of ${sent} answered, after ${delayMs.toFixed(1)} ms; packets of ${full.bytes} bytes pass`;
  return [{ hop: "ping", ok: true, text }];
}

async function connect(known: Known, place: Place, ip: Ip, port: number): Promise<Hop> {
  const { result, milliseconds } = await probe({ kernel: place.kernel, clock: systemClock }, ip, port, CONNECT_MS);
  const address = formatIp(ip);
  const name = `port ${port} of ${address}`;
  if (result === "connected")
    return { hop: "connect", ok: true, text: `${name} takes connections: after ${milliseconds.toFixed(1)} ms` };
  const said = result === "ECONNREFUSED" ? "refuses connections" : result === "no answer" ? "doesn't answer" : result;
  const reason = reasonFor(known, address, port);
  const node = nodeWith(known.nodes, address);
  const ask =
    node === undefined || node.self === true
      ? "see whether its program runs, and at which address it listens"
      : `on ${node.hostname}, \`dcos-net trace ${address}:${port}\` says where its program listens`;
  return {
    hop: "connect",
    ok: false,
    text: `${name} ${said}${reason === undefined ? "" : `: ${reason.cause}`}`,
    remedy: reason?.remedy ?? ask,
  };
}

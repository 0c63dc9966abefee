import { HOST_PORTS } from "../firewall/portmap-rules.ts";
import type { Kernel } from "../kernel/kernel.ts";
import type { WaitingSocket } from "../kernel/socket-diag.ts";
import { equalIp, formatIp, type Ip, parseIp } from "../lib/address.ts";
import { NetError } from "../lib/error.ts";
import type { RecordedPort } from "./record.ts";
import type { WantedPort } from "./request.ts";

/** The kernel's default ephemeral port range. */
const DEFAULT_RANGE = [32768, 60999] as const;
const RANGE_SYSCTL = "net/ipv4/ip_local_port_range";

/** Sources of information about host port usage. */
export interface PortPlace {
  readonly kernel: Kernel;
  /** Lists the host's listening sockets. If undefined, listeners are not checked. */
  readonly listeners?: (() => readonly WaitingSocket[]) | undefined;
  /** Describes the process that listens on an address and port. */
  readonly portHolder?: ((address: string, port: number) => string | undefined) | undefined;
}

/**
 * Selects a host port for each request. A fixed port that a host process listens on throws `conflict`, because
 * publishing it would divert that process's clients. The firewall detects conflicts with other containers.
 * Other requests get the first free port in their range, or in the ephemeral range by default. Throws `exhausted` if
 * none is free. `binding` is the default host address.
 */
export function chooseHostPorts(
  place: PortPlace,
  wanted: readonly WantedPort[],
  binding: string | undefined,
): readonly RecordedPort[] {
  const { kernel, listeners } = place;
  const bound = binding === undefined ? undefined : parseIp(binding);
  const wishes = wanted.map((wish) => (wish.hostIp || !bound ? wish : { ...wish, hostIp: bound }));
  const isFixed = ({ hostPort, hostPortEnd }: WantedPort): boolean => hostPort !== 0 && hostPort === hostPortEnd;
  const sockets = listeners?.() ?? [];
  for (const wish of wishes.filter(isFixed)) refuseListener(place, wish, sockets);
  if (wishes.every(isFixed)) return wishes.map((wish) => recorded(wish, wish.hostPort));
  const used = usedPorts(kernel, sockets);
  return wishes.map((wish) => {
    const hostPort = firstFree(kernel, wish, used);
    used.add(`${wish.protocol} ${hostPort}`);
    return recorded(wish, hostPort);
  });
}

function refuseListener(place: PortPlace, wish: WantedPort, sockets: readonly WaitingSocket[]): void {
  const { protocol, hostPort, hostIp } = wish;
  const other = sockets.find(({ protocol: of, port, ip }) => {
    const isMeant = hostIp === undefined || isAny(hostIp) || isAny(ip) || equalIp(hostIp, ip);
    return of === protocol && port === hostPort && isMeant;
  });
  if (other === undefined) return;
  const holder = place.portHolder?.(formatIp(other.ip), hostPort) ?? "a process on this host";
  throw new NetError("conflict", {
    tried: `publish ${protocol} port ${hostPort} on this host`,
    said: `address already in use: ${holder} listens on ${isAny(other.ip) ? "this port" : formatIp(other.ip)}`,
    remedy: "publish another port, or stop that program",
  });
}

function isAny({ value }: Ip): boolean {
  return value === 0n;
}

function recorded({ protocol, containerPort, hostIp }: WantedPort, hostPort: number): RecordedPort {
  return { protocol, hostPort, containerPort, ...(hostIp === undefined ? {} : { hostIp: formatIp(hostIp) }) };
}

function firstFree(kernel: Kernel, { protocol, hostPort, hostPortEnd }: WantedPort, used: ReadonlySet<string>): number {
  if (hostPort !== 0 && hostPort === hostPortEnd) return hostPort;
  const [from, to] = hostPort === 0 ? localRange(kernel) : [hostPort, hostPortEnd];
  for (let port = from; port <= to; port++) if (!used.has(`${protocol} ${port}`)) return port;
  throw new NetError("exhausted", {
    tried: `choose a ${protocol} host port from ${from} to ${to}`,
    said: "all ports in the range are in use",
    remedy: "stop a container that uses one of the ports, or specify a wider range",
  });
}

function localRange(kernel: Kernel): readonly [number, number] {
  const [from, to] = (kernel.sysctl(RANGE_SYSCTL) ?? "").split(/\s+/).map(Number);
  return from === undefined || to === undefined || !(from > 0 && to >= from) ? DEFAULT_RANGE : [from, to];
}

/** Returns all published and listening ports in the form `tcp 8080`. */
function usedPorts(kernel: Kernel, sockets: readonly WaitingSocket[]): Set<string> {
  const used = new Set(sockets.map(({ protocol, port }) => `${protocol} ${port}`));
  for (const { family, name } of [HOST_PORTS[4], HOST_PORTS[6]]) {
    for (const set of ["ports", "bound"]) {
      for (const { key } of kernel.nftables.elements(family, name, set) ?? []) used.add(key.slice(-2).join(" "));
    }
  }
  return used;
}

import { HOST_PORTS } from "../firewall/portmap-rules.ts";
import type { Kernel } from "../kernel/kernel.ts";
import type { ListeningSocket } from "../kernel/sockets/diag.ts";
import { DEFAULT_PORT_RANGE, readPortRange } from "../kernel/sockets/port-range.ts";
import { equalIp, formatIp, type Ip, parseIp } from "../lib/address.ts";
import { NetError } from "../lib/error.ts";
import type { GatewayRecord, RecordedPort } from "./record.ts";
import type { PortRequest } from "./request.ts";

/** These programs may already hold a port for the same container. */
const DOCKER_PROGRAM = /^(docker-proxy|dockerd) /;

/** A listening socket of the host. */
export interface HostListener extends ListeningSocket {
  /** True if the socket's traffic is exempt from NAT, so that a published port cannot divert its clients. */
  readonly bypassesNat?: boolean;
}

/** Sources of information about host port usage. */
export interface HostPortContext {
  readonly kernel: Kernel;
  /** Lists the host's listening sockets. If undefined, listeners are not checked. */
  readonly listeners?: (() => readonly HostListener[]) | undefined;
  /** Describes the process that listens on an address and port. */
  readonly portHolder?: ((address: string, port: number) => string | undefined) | undefined;
}

/**
 * Selects a host port for each request. `binding` is the default host address.
 * A request for a specific port gets that port. Throws `conflict` if a host process already listens there, because
 * publishing the port would divert that process's clients. The firewall code detects conflicts with other containers.
 * A request for a port range gets the first free port in that range, and a request without a port gets the last free
 * ephemeral port. Throws `exhausted` if no port is free.
 */
export function chooseHostPorts(
  context: HostPortContext,
  portRequests: readonly PortRequest[],
  binding: string | undefined,
): readonly RecordedPort[] {
  const { kernel, listeners } = context;
  const requests = bindRequests(portRequests, binding);
  const sockets = listeners?.() ?? [];
  for (const request of requests.filter(isFixed)) rejectListenerConflict(context, request, sockets);
  if (requests.every(isFixed)) return requests.map((request) => toRecordedPort(request, request.hostPort));
  const used = listUsedPorts(kernel, sockets);
  return requests.map((request) => {
    const hostPort = findFreePort(kernel, request, used);
    used.add(`${request.protocol} ${hostPort}`);
    return toRecordedPort(request, hostPort);
  });
}

/**
 * Describes the requests of a container whose host ports Docker binds, and chooses where the request is open. Throws
 * `conflict` if another program listens on one of the ports, because Docker binds none beside a macvlan network.
 */
export function describeDockerPorts(
  context: HostPortContext,
  requests: readonly PortRequest[],
  binding: string | undefined,
): GatewayRecord {
  const fixed = bindRequests(requests, binding).filter(isFixed);
  const foreign = (fixed.length === 0 ? [] : (context.listeners?.() ?? [])).filter(({ ip, port }) => {
    const holder = fixed.some(({ hostPort }) => hostPort === port) && context.portHolder?.(formatIp(ip), port);
    return typeof holder === "string" && !DOCKER_PROGRAM.test(holder);
  });
  for (const request of fixed) rejectListenerConflict(context, request, foreign);
  const ports = fixed.map((request) => toRecordedPort(request, request.hostPort));
  const needsBinding = binding !== undefined && requests.some((request) => !isFixed(request) && !request.hostIp);
  return { ports, ...(ports.length < requests.length && { hasUnknownPorts: true }), ...(needsBinding && { binding }) };
}

/**
 * Completes a record with the ports that Docker has reported. Docker binds them according to its gateway network,
 * which can be older than the engine's default address, so the requested addresses take precedence.
 */
export function mergeReportedPorts(
  { ports, binding }: GatewayRecord,
  reported: readonly RecordedPort[],
): RecordedPort[] {
  const isSamePort = (a: RecordedPort) => (b: RecordedPort) => a.protocol === b.protocol && a.hostPort === b.hostPort;
  const bound = ports.filter(({ hostIp }) => hostIp !== undefined);
  const others = reported.flatMap((port) => {
    if (bound.some(isSamePort(port))) return [];
    if (binding === undefined || !isWildcard(parseIp(port.hostIp ?? "::"))) return port;
    return reported.find(isSamePort(port)) === port ? { ...port, hostIp: binding } : [];
  });
  return [...bound, ...others];
}

function bindRequests(requests: readonly PortRequest[], binding: string | undefined): readonly PortRequest[] {
  return requests.map((request) => (request.hostIp || !binding ? request : { ...request, hostIp: parseIp(binding) }));
}

function isFixed({ hostPort, hostPortEnd }: PortRequest): boolean {
  return hostPort !== 0 && hostPort === hostPortEnd;
}

function rejectListenerConflict(
  context: HostPortContext,
  request: PortRequest,
  sockets: readonly HostListener[],
): void {
  const { protocol, hostPort, hostIp } = request;
  const listener = sockets.find(({ protocol: socketProtocol, port, ip, bypassesNat }) => {
    const isOnAllAddresses = hostIp === undefined || isWildcard(hostIp);
    const addressesOverlap = isOnAllAddresses ? bypassesNat !== true : isWildcard(ip) || equalIp(hostIp, ip);
    return socketProtocol === protocol && port === hostPort && addressesOverlap;
  });
  if (listener === undefined) return;
  const holder = context.portHolder?.(formatIp(listener.ip), hostPort) ?? "a process on this host";
  throw new NetError("conflict", {
    tried: `publish ${protocol} port ${hostPort} on this host`,
    reason: `address already in use: ${holder} listens on ${isWildcard(listener.ip) ? "this port" : formatIp(listener.ip)}`,
    remedy: "publish another port, publish the port on one specific host address, or stop that program",
  });
}

function isWildcard({ value }: Ip): boolean {
  return value === 0n;
}

function toRecordedPort({ protocol, containerPort, hostIp }: PortRequest, hostPort: number): RecordedPort {
  return { protocol, hostPort, containerPort, ...(hostIp === undefined ? {} : { hostIp: formatIp(hostIp) }) };
}

function findFreePort(kernel: Kernel, request: PortRequest, used: ReadonlySet<string>): number {
  const { protocol, hostPort, hostPortEnd } = request;
  if (isFixed(request)) return hostPort;
  const { low: from, high: to } =
    hostPort === 0 ? (readPortRange(kernel) ?? DEFAULT_PORT_RANGE) : { low: hostPort, high: hostPortEnd };
  for (let offset = 0; offset <= to - from; offset++) {
    // Docker takes ephemeral ports from the bottom, and does not know those of this driver.
    const port = hostPort === 0 ? to - offset : from + offset;
    if (!used.has(`${protocol} ${port}`)) return port;
  }
  throw new NetError("exhausted", {
    tried: `choose a ${protocol} host port from ${from} to ${to}`,
    reason: "all ports in the range are in use",
    remedy: "stop a container that uses one of the ports, or specify a wider range",
  });
}

/** Returns all published and listening ports in the form `tcp 8080`. */
function listUsedPorts(kernel: Kernel, sockets: readonly ListeningSocket[]): Set<string> {
  const used = new Set(sockets.map(({ protocol, port }) => `${protocol} ${port}`));
  for (const { family, name } of [HOST_PORTS[4], HOST_PORTS[6]]) {
    for (const set of ["ports", "bound"]) {
      for (const { key } of kernel.nftables.elements(family, name, set) ?? []) used.add(key.slice(-2).join(" "));
    }
  }
  return used;
}

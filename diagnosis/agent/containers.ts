import { listActiveNetns, netnsIdentity } from "../../agent/host/process.ts";
import { listListeningSockets } from "../../agent/host/socket-table.ts";
import { isAgentPort } from "../../firewall/agent-ports.ts";
import type { Kernel, Link, Netns } from "../../kernel/kernel.ts";
import { isPeerInNetns } from "../../kernel/links/netns.ts";
import { lookUpRoutes } from "../../kernel/routing/route-lookup.ts";
import type { ListeningSocket } from "../../kernel/sockets/diag.ts";
import { type Family, formatIp, formatPrefix, parseIp } from "../../lib/address.ts";
import { catchNetError, NetError } from "../../lib/error.ts";
import { readText } from "../../lib/storage/text-file.ts";

const MAX_PROC_BYTES = 65_536;
/** Only a default route matches the dummy address (RFC 7600). Real networks do use the benchmarking range. */
export const EXTERNAL_IPV4 = parseIp("192.0.0.8");
/** The IPv6 address is reserved by RFC 5180. */
const EXTERNAL_ADDRESSES = [EXTERNAL_IPV4, parseIp("2001:2::1")];

/** A container on a local bridge, as seen from inside its network namespace. */
export interface ContainerInspection {
  /** Container ID from the link alias, or the link name if another program created the link. */
  readonly id: string;
  /** PID of any process in the container. */
  readonly pid: number;
  /** Shell-safe interface name; see {@link shellSafeLinkName}. */
  readonly link: string;
  readonly isUp: boolean;
  readonly mtu: number;
  /** The host's end of the link. */
  readonly port: Link;
  /** The address families in which the container has a route to the outside. */
  readonly routedFamilies: readonly Family[];
  /** Global addresses of all interfaces. */
  readonly addresses: readonly { readonly ip: string; readonly prefix: string; readonly dev: string }[];
  /** Listening sockets. */
  readonly sockets: readonly ListeningSocket[];
}

/**
 * Inspects each network namespace that has a process and is attached to one of the bridges. Yields after each namespace
 * so that the caller can keep the event loop responsive.
 */
export function* inspectContainers(
  kernel: Kernel,
  bridges: readonly string[],
): Generator<readonly ContainerInspection[]> {
  const ports = listBridgePorts(kernel, bridges);
  if (ports.size === 0) return;
  const hostIdentity = netnsIdentity("/proc/self/ns/net");
  using hostNetns = kernel.netns();
  const inspected = new Set<string>();
  for (const { identity, path, pid } of listActiveNetns()) {
    if (identity !== hostIdentity) yield inspectNamespace(kernel, hostNetns, { path, pid, ports, inspected });
  }
}

/** Returns the ports of the bridges by interface index, except the agent's own. */
export function listBridgePorts(kernel: Kernel, bridges: readonly string[]): Map<number, Link> {
  const links = kernel.links().filter((link) => !isAgentPort(link));
  const names = new Set(bridges);
  const masters = new Set(links.filter(({ name }) => names.has(name)).map(({ index }) => index));
  return new Map(
    links.filter(({ master }) => master !== undefined && masters.has(master)).map((port) => [port.index, port]),
  );
}

/** Inspects a known container whose port is unchanged. Returns nothing if the process is no longer in the container. */
export function reinspectContainer(kernel: Kernel, { pid, port }: ContainerInspection): ContainerInspection[] {
  using hostNetns = kernel.netns();
  const ports = new Map([[port.index, port]]);
  return inspectNamespace(kernel, hostNetns, { path: `/proc/${pid}/ns/net`, pid, ports, inspected: new Set() });
}

interface InspectionTarget {
  readonly path: string;
  readonly pid: number;
  /** Bridge ports by interface index. */
  readonly ports: ReadonlyMap<number, Link>;
  /** IDs of the namespaces that have been inspected so far. */
  readonly inspected: Set<string>;
}

function inspectNamespace(
  kernel: Kernel,
  hostNetns: Netns,
  { path, pid, ports, inspected }: InspectionTarget,
): ContainerInspection[] {
  using netns = kernel.openNetns(path);
  if (netns === undefined) return [];
  using containerKernel = kernel.within(netns);
  // A plugin or runtime can enter a container after it was listed, so two paths can open the same namespace.
  if (inspected.has(netns.id)) return [];
  inspected.add(netns.id);
  const links = containerKernel.links();
  const containerLink = links.find(({ index, peer }) => peer !== undefined && ports.get(peer)?.peer === index);
  const port = containerLink?.peer === undefined ? undefined : ports.get(containerLink.peer);
  if (
    containerLink === undefined ||
    port === undefined ||
    !containerKernel.enter(() => isPeerInNetns(containerLink.index, hostNetns))
  )
    return [];
  const addresses = containerKernel.addresses().filter(({ scope }) => scope === "global");
  const safeNames = new Map(links.map((link) => [link.name, shellSafeLinkName(link)]));
  return [
    {
      id: port.alias?.split(" ")[2] ?? port.name,
      pid,
      link: shellSafeLinkName(containerLink),
      isUp: containerLink.up,
      mtu: containerLink.mtu,
      port,
      routedFamilies: containerKernel
        .enter(() => lookUpRoutes(EXTERNAL_ADDRESSES.map((to) => ({ to }))))
        .flatMap((route, index) => (route && EXTERNAL_ADDRESSES[index]?.family) ?? []),
      addresses: addresses.map(({ address, dev }) => {
        return { ip: formatIp(address.ip), prefix: formatPrefix(address), dev: safeNames.get(dev) ?? "" };
      }),
      sockets: containerKernel.enter(listListeningSockets),
    },
  ];
}

/**
 * Returns a link name that is safe to paste into an `ip` command. A container can choose a name such as `x;reboot`, so
 * unusual names are replaced with the interface index.
 */
export function shellSafeLinkName({ name, index }: Pick<Link, "name" | "index">): string {
  return /^\w[\w.@-]*$/.test(name) ? name : `if${index}`;
}

/** Reads a file in /proc/net of a container. Returns undefined if the process is gone. */
export function readProc(pid: number, name: string): string | undefined {
  return readText(`/proc/${pid}/net/${name}`, MAX_PROC_BYTES);
}

export function unlessExited<T>(action: () => T): T | undefined {
  const result = catchNetError(action);
  return result instanceof NetError ? undefined : result;
}

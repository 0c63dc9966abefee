import { adoptConnections, type OpenConnection } from "../kernel/conntrack-adopt.ts";
import type { Kernel } from "../kernel/kernel.ts";
import type { OpenNetns } from "../kernel/link.ts";
import { inNetns } from "../kernel/netns.ts";
import { openAllNetns } from "../kernel/netns-list.ts";
import { type Destination, SocketDiag } from "../kernel/socket-diag.ts";
import { contains, type Prefix } from "../lib/address.ts";

/**
 * Adds the open connections between the containers on `bridges` to conntrack, and returns their number. Conntrack does
 * not see those connections until bridge netfilter is enabled, and would then take the end that sends first for the
 * client. Yields after each network namespace.
 */
export function* adoptBridgedConnections(kernel: Kernel, bridges: readonly string[]): Generator<void, number> {
  const names = new Set(bridges);
  const subnets = kernel.addresses().flatMap(({ dev, address }) => (names.has(dev) ? address : []));
  if (subnets.length === 0) return 0;
  const connections = new Map<string, OpenConnection>();
  const namespaces = openAllNetns();
  try {
    for (const netns of namespaces) {
      collectConnections(netns, subnets, connections);
      yield;
    }
  } finally {
    for (const netns of namespaces) netns.close();
  }
  return kernel.enter(() => adoptConnections([...connections.values()]));
}

/** The server is the end that listens on its port. If neither end does, it is the end with the lower port. */
function collectConnections(netns: OpenNetns, subnets: readonly Prefix[], found: Map<string, OpenConnection>): void {
  using sockets = inNetns(netns, () => SocketDiag.open());
  const bridged = sockets
    .established()
    .filter(({ local, peer }) => subnets.some((subnet) => isBetweenContainers(subnet, local, peer)));
  if (bridged.length === 0) return;
  const listening = new Set(sockets.listening().map(({ protocol, port }) => `${protocol} ${port}`));
  for (const { protocol, local, peer } of bridged) {
    const key = [protocol, ...[local, peer].map(({ ip, port }) => `${ip.value} ${port}`).sort()].join();
    const isListening = listening.has(`${protocol} ${local.port}`);
    if (!isListening && found.has(key)) continue;
    const [client, server] = isListening || local.port < peer.port ? [peer, local] : [local, peer];
    found.set(key, { protocol, client, server });
  }
}

/** `gateway` is the bridge's own address with the length of its subnet. */
function isBetweenContainers(gateway: Prefix, ...ends: readonly [Destination, Destination]): boolean {
  const [one, other] = ends;
  const isContainer = ({ ip }: Destination) => contains(gateway, ip) && ip.value !== gateway.ip.value;
  return one.ip.value !== other.ip.value && ends.every(isContainer);
}

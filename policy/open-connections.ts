import { adoptConnections, type OpenConnection } from "../kernel/conntrack-adopt.ts";
import { type ConntrackEntry, openConntrackEntries, TCP_FLAG } from "../kernel/conntrack-entry.ts";
import type { Tuple } from "../kernel/conntrack-linux.ts";
import type { Kernel } from "../kernel/kernel.ts";
import type { OpenNetns } from "../kernel/link.ts";
import { inNetns } from "../kernel/netns.ts";
import { openAllNetns } from "../kernel/netns-list.ts";
import { type Destination, SocketDiag } from "../kernel/socket-diag.ts";
import { contains, FAMILIES, type Prefix } from "../lib/address.ts";
import { PROTOCOL_NUMBER } from "./table/keys.ts";

// Conntrack takes the sender of the first packet that it sees for the client. For a connection that it has not seen
// from the start, only the containers' sockets know the real direction. The generators yield between small steps.

/** The start of the default net.ipv4.ip_local_port_range, which each container has for itself. */
const FIRST_EPHEMERAL_PORT = 32_768;

/**
 * Tracks the connections on `bridges` that are older than the first policy, and returns their number. Conntrack has not
 * seen those within a bridge, and may have picked up the others in the wrong direction.
 */
export function* adoptOpenConnections(
  kernel: Kernel,
  bridges: readonly string[],
  overlays: readonly Prefix[],
): Generator<void, number> {
  const subnets = listSubnets(kernel, bridges);
  const connections = yield* listConnections(subnets);
  const bridged = connections.filter(({ client, server }) =>
    subnets.some((subnet) => isContainer(subnet, client) && isContainer(subnet, server)),
  );
  const adopted = bridged.length === 0 ? 0 : kernel.enter(() => adoptConnections(bridged));
  const directed = connections.filter((each) => each.protocol === "tcp" || hasEvidentClient(each, overlays));
  return adopted + (yield* correctEntries(kernel, directed, overlays));
}

/**
 * Restores the direction of the containers' TCP connections after conntrack has lost them, and returns their number.
 * A reversed entry would hide a connection from the rules that revoke it. A missing entry stalls a connection whose
 * server may not connect to its client. Connections that leave `overlays` may need NAT, so only their client's next
 * packet can restore a missing entry.
 */
export function* restoreDirections(
  kernel: Kernel,
  bridges: readonly string[],
  overlays: readonly Prefix[],
): Generator<void, number> {
  const connections = yield* listConnections(listSubnets(kernel, bridges));
  const streams = connections.filter(({ protocol }) => protocol === "tcp");
  return yield* correctEntries(kernel, streams, overlays);
}

/**
 * A UDP entry does not show whether conntrack has seen the flow's start, and a server can connect its socket too. The
 * sockets therefore overrule an entry only if the ports agree with them. Flows that may need NAT are left unchanged.
 */
function hasEvidentClient({ client, server }: OpenConnection, overlays: readonly Prefix[]): boolean {
  const hasTypicalPorts = client.port >= FIRST_EPHEMERAL_PORT && server.port < FIRST_EPHEMERAL_PORT;
  return hasTypicalPorts && isOnOverlay(client, overlays) && isOnOverlay(server, overlays);
}

function isOnOverlay({ ip }: Destination, overlays: readonly Prefix[]): boolean {
  return overlays.some((range) => contains(range, ip));
}

function* correctEntries(
  kernel: Kernel,
  connections: readonly OpenConnection[],
  overlays: readonly Prefix[],
): Generator<void, number> {
  const [reversed, wrong] = [new Set<string>(), [] as OpenConnection[]];
  const entries = openConntrackEntries((action) => kernel.enter(action));
  try {
    for (const connection of connections) {
      const { protocol, client, server } = connection;
      const reply = toTuple(protocol, server, client);
      const entry = entries.get(reply) ?? entries.get(toTuple(protocol, client, server));
      const isReversed =
        entry !== undefined &&
        (protocol === "udp" || isPickedUp(entry)) &&
        tupleKey(entry.original) === tupleKey(reply);
      if (isReversed) reversed.add(tupleKey(reply));
      const isMissing = entry === undefined && isOnOverlay(client, overlays) && isOnOverlay(server, overlays);
      if (isReversed || isMissing) wrong.push(connection);
      yield;
    }
  } finally {
    entries.close();
  }
  if (wrong.length === 0) return 0;
  if (reversed.size > 0)
    for (const family of FAMILIES) kernel.conntrack.delete(family, (flow) => reversed.has(tupleKey(flow)));
  return kernel.enter(() => adoptConnections(wrong));
}

/** Only a handshake reveals the window scale. */
function isPickedUp({ tcp }: ConntrackEntry): boolean {
  return ((tcp?.flags[0] ?? 0) & (TCP_FLAG.liberal | TCP_FLAG.windowScale)) === TCP_FLAG.liberal;
}

function toTuple(name: OpenConnection["protocol"], from: Destination, to: Destination): Tuple {
  const [source, destination] = [from.ip, to.ip];
  return { protocol: PROTOCOL_NUMBER[name], source, destination, sourcePort: from.port, destinationPort: to.port };
}

function tupleKey({ protocol, source, sourcePort, destination, destinationPort }: Tuple): string {
  return `${protocol} ${source.value} ${sourcePort} ${destination.value} ${destinationPort}`;
}

/** Returns the bridges' own addresses with the lengths of their subnets. */
function listSubnets(kernel: Kernel, bridges: readonly string[]): Prefix[] {
  const names = new Set(bridges);
  return kernel.addresses().flatMap(({ dev, address }) => (names.has(dev) ? address : []));
}

/** Lists the connections that have a socket in a container in one of `subnets`. */
function* listConnections(subnets: readonly Prefix[]): Generator<void, OpenConnection[]> {
  if (subnets.length === 0) return [];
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
  return [...connections.values()];
}

/**
 * The server is the end that listens on its port. If neither end does, it is the end with the lower port. An end on
 * another host is assumed to listen.
 */
function collectConnections(netns: OpenNetns, subnets: readonly Prefix[], found: Map<string, OpenConnection>): void {
  using sockets = inNetns(netns, () => SocketDiag.open());
  const isLocal = (end: Destination) => subnets.some((subnet) => isContainer(subnet, end));
  const open = sockets.established().filter(({ local, peer }) => isLocal(local) && local.ip.value !== peer.ip.value);
  if (open.length === 0) return;
  const listening = new Set(sockets.listening().map(({ protocol, port }) => `${protocol} ${port}`));
  for (const { protocol, local, peer } of open) {
    const key = [protocol, ...[local, peer].map(({ ip, port }) => `${ip.value} ${port}`).sort()].join();
    const isListening = listening.has(`${protocol} ${local.port}`);
    if (!isListening && found.has(key)) continue;
    const isServer = isListening || (isLocal(peer) && local.port < peer.port);
    const [client, server] = isServer ? [peer, local] : [local, peer];
    found.set(key, { protocol, client, server });
  }
}

function isContainer(gateway: Prefix, { ip }: Destination): boolean {
  return contains(gateway, ip) && ip.value !== gateway.ip.value;
}

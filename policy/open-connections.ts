import { adoptConnections, type OpenConnection, tuplesOf } from "../kernel/conntrack-adopt.ts";
import { type ConntrackEntry, openConntrackEntries, TCP_FLAG } from "../kernel/conntrack-entry.ts";
import { tupleKey } from "../kernel/conntrack-linux.ts";
import type { Kernel } from "../kernel/kernel.ts";
import type { OpenNetns } from "../kernel/link.ts";
import { inNetns } from "../kernel/netns.ts";
import { openAllNetns } from "../kernel/netns-list.ts";
import { type Destination, type EstablishedSocket, SocketDiag } from "../kernel/socket-diag.ts";
import { contains, type Ip, type Prefix } from "../lib/address.ts";
import type { Clock } from "../lib/clock.ts";
import { runSliced } from "../lib/time-slice.ts";

// Conntrack takes the sender of the first packet that it sees for the client. For a connection that it has not seen
// from the start, only the containers' sockets know the real direction. The generators yield between small steps.

/** The start of the default net.ipv4.ip_local_port_range, which each container has for itself. */
const FIRST_EPHEMERAL_PORT = 32_768;
/** A server's packet can create a reversed entry at any moment before the correct one exists. */
const CORRECTION_ATTEMPTS = 20;

/**
 * Tracks the connections on `bridges` that are older than the first policy or a conntrack flush, and returns their
 * number. Conntrack has not seen those within a bridge, and may have picked up the others in the wrong direction.
 */
export async function adoptOpenConnections(
  kernel: Kernel,
  bridges: readonly string[],
  overlays: readonly Prefix[],
  clock: Clock,
): Promise<number> {
  const subnets = listSubnets(kernel, bridges);
  if (subnets.length === 0) return 0;
  const connections = await runSliced(listConnections(subnets), clock);
  const bridged = connections.filter(({ client, server }) =>
    subnets.some((subnet) => isContainer(subnet, client.ip) && isContainer(subnet, server.ip)),
  );
  const adopted = bridged.length === 0 ? 0 : kernel.enter(() => adoptConnections(bridged));
  const directed = connections.filter((each) => each.protocol === "tcp" || hasEvidentClient(each, overlays));
  return adopted + (await runSliced(correctEntries(kernel, directed, overlays), clock));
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
export function hasEvidentClient({ client, server }: OpenConnection, overlays: readonly Prefix[]): boolean {
  return areTypicalPorts(client.port, server.port) && isOnOverlay(client, overlays) && isOnOverlay(server, overlays);
}

export function areTypicalPorts(clientPort: number, serverPort: number): boolean {
  return clientPort >= FIRST_EPHEMERAL_PORT && serverPort < FIRST_EPHEMERAL_PORT;
}

export function isOnOverlay({ ip }: Destination, overlays: readonly Prefix[]): boolean {
  return overlays.some((range) => contains(range, ip));
}

export function* correctEntries(
  kernel: Kernel,
  connections: readonly OpenConnection[],
  overlays: readonly Prefix[],
): Generator<void, number> {
  let [pending, count] = [connections, 0];
  for (let attempt = 0; ; attempt++) {
    const { wrong, reversed } = yield* findWrongEntries(kernel, pending, overlays);
    if (wrong.length === 0) return count;
    if (attempt === CORRECTION_ATTEMPTS)
      throw new Error(`cannot correct the direction of ${wrong.length} of the tracked connections`);
    count += kernel.enter(() => adoptConnections(wrong, reversed));
    pending = wrong;
  }
}

/** Returns the connections whose entries are missing or reversed. */
function* findWrongEntries(
  kernel: Kernel,
  connections: readonly OpenConnection[],
  overlays: readonly Prefix[],
): Generator<void, { wrong: OpenConnection[]; reversed: Set<OpenConnection> }> {
  const [reversed, wrong] = [new Set<OpenConnection>(), [] as OpenConnection[]];
  const entries = openConntrackEntries((action) => kernel.enter(action));
  try {
    for (const connection of connections) {
      const { protocol, client, server } = connection;
      const { original, reply } = tuplesOf(connection);
      const entry = entries.get(reply) ?? entries.get(original);
      const isReversed =
        entry !== undefined &&
        (protocol === "udp" || isPickedUp(entry)) &&
        tupleKey(entry.original) === tupleKey(reply);
      if (isReversed) reversed.add(connection);
      const isMissing = entry === undefined && isOnOverlay(client, overlays) && isOnOverlay(server, overlays);
      if (isReversed || isMissing) wrong.push(connection);
      yield;
    }
  } finally {
    entries.close();
  }
  return { wrong, reversed };
}

/** Only a handshake reveals the window scale. */
function isPickedUp({ tcp }: ConntrackEntry): boolean {
  return ((tcp?.flags[0] ?? 0) & (TCP_FLAG.liberal | TCP_FLAG.windowScale)) === TCP_FLAG.liberal;
}

export function connectionKey(connection: OpenConnection): string {
  return tupleKey(tuplesOf(connection).original);
}

/** Returns the bridges' own addresses with the lengths of their subnets. */
export function listSubnets(kernel: Kernel, bridges: readonly string[]): Prefix[] {
  const names = new Set(bridges);
  return kernel.addresses().flatMap(({ dev, address }) => (names.has(dev) ? address : []));
}

/**
 * Lists the connections that have a socket in a container in one of `subnets`. A UDP socket connects without its peer's
 * consent, so a flow counts only if its client has one. A refused sender could otherwise pass as a server that replies.
 */
export function* listConnections(subnets: readonly Prefix[]): Generator<void, OpenConnection[]> {
  if (subnets.length === 0) return [];
  const connections = new Map<string, OpenConnection>();
  const senders = new Set<string>();
  const namespaces = openAllNetns();
  try {
    for (const netns of namespaces) {
      collectConnections(netns, subnets, connections, senders);
      yield;
    }
  } finally {
    for (const netns of namespaces) netns.close();
  }
  return [...connections.values()].filter((each) => each.protocol === "tcp" || senders.has(connectionKey(each)));
}

/**
 * The server is the end that listens on its port. Otherwise, the role of a TCP socket decides, and then the ports.
 * `senders` receives each UDP socket's connection, with that socket as its client.
 */
function collectConnections(
  netns: OpenNetns,
  subnets: readonly Prefix[],
  found: Map<string, OpenConnection>,
  senders: Set<string>,
): void {
  using sockets = inNetns(netns, () => SocketDiag.open());
  const isLocal = (end: Destination) => subnets.some((subnet) => isContainer(subnet, end.ip));
  const open = sockets.established().filter(({ local, peer }) => isLocal(local) && local.ip.value !== peer.ip.value);
  if (open.length === 0) return;
  const listening = new Set(sockets.listening().map(({ protocol, port }) => `${protocol} ${port}`));
  for (const socket of open) {
    const { protocol, local, peer, role } = socket;
    if (protocol === "udp") senders.add(connectionKey({ protocol, client: local, server: peer }));
    const key = [protocol, ...[local, peer].map(({ ip, port }) => `${ip.value} ${port}`).sort()].join();
    const isListening = listening.has(`${protocol} ${local.port}`);
    const isServer = isListening || servesWithoutListener(socket, isLocal(peer));
    const overrulesPeer = isListening || (isServer && role === "server");
    if (found.has(key) && !overrulesPeer) continue;
    const [client, server] = isServer ? [peer, local] : [local, peer];
    found.set(key, { protocol, client, server });
  }
}

/** A TCP server can close its listener. Typical client ports overrule the role, which a restored socket gets wrong. */
function servesWithoutListener({ protocol, local, peer, role }: EstablishedSocket, isPeerLocal: boolean): boolean {
  if (areTypicalPorts(local.port, peer.port)) return false;
  if (role !== undefined) return role === "server";
  return isPeerLocal ? local.port < peer.port : protocol === "tcp" && areTypicalPorts(peer.port, local.port);
}

export function isContainer(gateway: Prefix, ip: Ip): boolean {
  return contains(gateway, ip) && ip.value !== gateway.ip.value;
}

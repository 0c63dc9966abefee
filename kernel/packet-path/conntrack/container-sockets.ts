import { contains, type Ip, type Prefix } from "../../../lib/address.ts";
import { FIRST_CLIENT_PORT } from "../../../lib/net/client-ports.ts";
import { tupleKey } from "../../conntrack/linux.ts";
import type { OpenNetns } from "../../links/link.ts";
import { openAllNetns } from "../../netns/list.ts";
import { inNetns } from "../../netns/netns.ts";
import { type EstablishedSocket, SocketDiag } from "../../sockets/diag.ts";
import { type OpenConnection, tuplesOf } from "./adopt.ts";

// Finds the client of each connection from the containers' sockets. The generators yield between small steps.

/** One reading in three reveals the role of a socket that sends at full speed. */
const ROLE_READINGS = 10;

export interface SocketConnection extends OpenConnection {
  /** False if the client is on another host, or has connected to another address, such as a virtual IP. */
  readonly isClientSeen: boolean;
  /** True if a local server has data that the client has not acknowledged. */
  readonly isServerSending: boolean;
}

/**
 * Lists the connections that have a socket in a container in one of `subnets`. A UDP socket connects without its peer's
 * consent, so a flow counts only if its client has one. A refused sender could otherwise pass as a server that replies.
 */
export function* listConnections(subnets: readonly Prefix[]): Generator<void, SocketConnection[]> {
  if (subnets.length === 0) return [];
  const isLocal = (ip: Ip): boolean => subnets.some((subnet) => isContainer(subnet, ip));
  const sockets = new Map<string, EstablishedSocket>();
  const connections = new Map<string, OpenConnection>();
  const namespaces = openAllNetns();
  try {
    for (const netns of namespaces) {
      for (const socket of yield* readSockets(netns, isLocal)) {
        const { protocol, local, peer } = socket;
        const key = [socketKey(socket), socketKey({ protocol, local: peer, peer: local })].sort().join();
        sockets.set(socketKey(socket), socket);
        if (connections.has(key) && socket.role === undefined) continue;
        const [client, server] = isServer(socket, isLocal(peer.ip)) ? [peer, local] : [local, peer];
        connections.set(key, { protocol, client, server });
      }
      yield;
    }
  } finally {
    for (const netns of namespaces) netns.close();
  }
  return [...connections.values()].flatMap((connection) => {
    const { original, reply } = tuplesOf(connection);
    const isClientSeen = sockets.has(tupleKey(original));
    const isServerSending = sockets.get(tupleKey(reply))?.isSending === true;
    return connection.protocol === "tcp" || isClientSeen ? { ...connection, isClientSeen, isServerSending } : [];
  });
}

/** A socket on a listening port has the role of a server. A TCP server can also have closed its listener. */
function* readSockets(netns: OpenNetns, isLocal: (ip: Ip) => boolean): Generator<void, EstablishedSocket[]> {
  using diag = inNetns(netns, () => SocketDiag.open());
  const open = diag.established().filter(({ local, peer }) => isLocal(local.ip) && local.ip.value !== peer.ip.value);
  if (open.length === 0) return [];
  const listening = new Set(diag.listening().map(({ protocol, port }) => `${protocol} ${port}`));
  const decided: EstablishedSocket[] = [];
  const undecided = new Map<string, EstablishedSocket>();
  for (const socket of open) {
    if (listening.has(`${socket.protocol} ${socket.local.port}`)) decided.push({ ...socket, role: "server" });
    else if (socket.isRoleUnclear) undecided.set(socketKey(socket), socket);
    else decided.push(socket);
  }
  for (let reading = 1; reading < ROLE_READINGS && undecided.size > 0; reading++) {
    yield;
    for (const socket of diag.established(["tcp"]))
      if (socket.role !== undefined && undecided.delete(socketKey(socket))) decided.push(socket);
  }
  return [...decided, ...undecided.values()];
}

/** Without a role, the ports decide. An end on another host is the server, unless its port suggests a TCP client. */
function isServer({ protocol, local, peer, role }: EstablishedSocket, isPeerLocal: boolean): boolean {
  if (role !== undefined) return role === "server";
  return isPeerLocal ? local.port < peer.port : protocol === "tcp" && areTypicalPorts(peer.port, local.port);
}

function socketKey({ protocol, local, peer }: Pick<EstablishedSocket, "protocol" | "local" | "peer">): string {
  return tupleKey(tuplesOf({ protocol, client: local, server: peer }).original);
}

export function areTypicalPorts(clientPort: number, serverPort: number): boolean {
  return clientPort >= FIRST_CLIENT_PORT && serverPort < FIRST_CLIENT_PORT;
}

export function isContainer(gateway: Prefix, ip: Ip): boolean {
  return contains(gateway, ip) && ip.value !== gateway.ip.value;
}

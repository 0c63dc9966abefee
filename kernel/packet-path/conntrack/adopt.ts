import { formatIp } from "../../../lib/address.ts";
import { hasErrno } from "../../../lib/error.ts";
import { notifyForwardingChange } from "../../changes.ts";
import { startRequest } from "../../conntrack/entry.ts";
import { type Tuple, writeTuple } from "../../conntrack/linux.ts";
import type { MessageWriter } from "../../netlink/attribute.ts";
import { NETLINK_NETFILTER, Netlink, NLM_F_CREATE, NLM_F_EXCL, type Request } from "../../netlink/netlink.ts";
import { u32 } from "../../nft/expression.ts";
import type { Destination } from "../../sockets/diag.ts";
import { CTA, IPCTNL_MSG_CT_DELETE, IPCTNL_MSG_CT_NEW, UNKNOWN_WINDOW, writeTcpInfo } from "./messages.ts";

/** Constants from linux/netfilter/nf_conntrack_common.h and nf_conntrack_tcp.h. */
const TCP_ESTABLISHED = 3;
/** IPS_SEEN_REPLY, IPS_ASSURED and IPS_CONFIRMED. */
const ANSWERED = 0x02 | 0x04 | 0x08;
/** The kernel's default timeouts for established connections. */
const PROTOCOLS = { tcp: { number: 6, timeoutSeconds: 432_000 }, udp: { number: 17, timeoutSeconds: 120 } } as const;

export interface OpenConnection {
  readonly protocol: keyof typeof PROTOCOLS;
  readonly client: Destination;
  readonly server: Destination;
}

/** Returns the tuples that a connection has without NAT. */
export function tuplesOf({ protocol, client, server }: OpenConnection): { original: Tuple; reply: Tuple } {
  const toTuple = (from: Destination, to: Destination): Tuple => ({
    protocol: PROTOCOLS[protocol].number,
    source: from.ip,
    destination: to.ip,
    sourcePort: from.port,
    destinationPort: to.port,
  });
  return { original: toTuple(client, server), reply: toTuple(server, client) };
}

/**
 * Tracks open connections in the current namespace, and returns the number added. A connection that is tracked already
 * keeps its entry, unless it is in `reversed`.
 */
export function adoptConnections(
  connections: readonly OpenConnection[],
  reversed: ReadonlySet<OpenConnection> = new Set(),
): number {
  using socket = Netlink.open(NETLINK_NETFILTER);
  // Any packet recreates a deleted entry, so each deletion directly precedes its replacement.
  const requests = connections.flatMap((connection): (Request & { readonly adds?: OpenConnection })[] => [
    ...(reversed.has(connection) ? [encodeDeletion(tuplesOf(connection).reply)] : []),
    { ...encodeRequest(connection, writeNewState, true), adds: connection },
  ]);
  const errors = socket.transact(requests);
  if (reversed.size > 0) notifyForwardingChange();
  const adopted = requests.flatMap(({ adds }, index) => (adds && errors[index] === undefined ? adds : []));
  // Kernels disagree on whether a new entry's status must include IPS_CONFIRMED, so a second request sets it.
  const updates = adopted.map((connection) => encodeRequest(connection, u32(CTA.status, ANSWERED), false));
  const isFailure = (error: Error | undefined) =>
    error !== undefined && !hasErrno(error, "EEXIST") && !hasErrno(error, "ENOENT");
  const failure = [...errors, ...socket.transact(updates)].find(isFailure);
  if (failure !== undefined) throw failure;
  return adopted.length;
}

/** Deletes the entries of untranslated connections whose packets no longer pass conntrack. */
export function forgetConnections(tuples: readonly Tuple[]): void {
  using socket = Netlink.open(NETLINK_NETFILTER);
  const failure = socket.transact(tuples.map(encodeDeletion)).find((error) => error && !hasErrno(error, "ENOENT"));
  if (failure !== undefined) throw failure;
}

function encodeDeletion(tuple: Tuple): Request {
  return { message: startRequest(IPCTNL_MSG_CT_DELETE, tuple).finish(), tried: () => "delete a tracked connection" };
}

function encodeRequest(
  connection: OpenConnection,
  writeState: (writer: MessageWriter, connection: OpenConnection) => void,
  isNew: boolean,
): Request {
  const [{ server }, { original, reply }] = [connection, tuplesOf(connection)];
  const writer = startRequest(IPCTNL_MSG_CT_NEW, original, isNew ? NLM_F_CREATE | NLM_F_EXCL : 0);
  writeTuple(writer, CTA.reply, reply);
  writeState(writer, connection);
  return { message: writer.finish(), tried: () => `track a connection to ${formatIp(server.ip)} port ${server.port}` };
}

function writeNewState(writer: MessageWriter, { protocol }: OpenConnection): void {
  u32(CTA.timeout, PROTOCOLS[protocol].timeoutSeconds)(writer);
  if (protocol === "tcp") writeTcpInfo(writer, UNKNOWN_WINDOW, TCP_ESTABLISHED);
}

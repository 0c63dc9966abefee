import { formatIp, ipBytes } from "../lib/address.ts";
import { hasErrno } from "../lib/error.ts";
import { MessageWriter } from "./attribute.ts";
import { NETLINK_NETFILTER, Netlink, NLM_F_CREATE, NLM_F_EXCL, NLM_F_REQUEST, type Request } from "./netlink.ts";
import { NESTED, u32 } from "./nft/expression.ts";
import type { Destination } from "./socket-diag.ts";

/** Constants from linux/netfilter/nfnetlink_conntrack.h, nf_conntrack_common.h and nf_conntrack_tcp.h. */
const IPCTNL_MSG_CT_NEW = 1 << 8;
const CTA = { original: 1, reply: 2, status: 3, protocolInfo: 4, timeout: 7 } as const;
const TCP_INFO = { tcp: 1, state: 1, originalFlags: 4, replyFlags: 5 } as const;
const TCP_ESTABLISHED = 3;
/** IP_CT_TCP_FLAG_SACK_PERM and IP_CT_TCP_FLAG_BE_LIBERAL: the window of an adopted connection is unknown. */
const TCP_FLAGS = 0x02 | 0x08;
/** IPS_SEEN_REPLY, IPS_ASSURED and IPS_CONFIRMED. */
const ANSWERED = 0x02 | 0x04 | 0x08;
/** The kernel's default timeouts for established connections. */
const PROTOCOLS = { tcp: { number: 6, timeoutSeconds: 432_000 }, udp: { number: 17, timeoutSeconds: 120 } } as const;

export interface OpenConnection {
  readonly protocol: keyof typeof PROTOCOLS;
  readonly client: Destination;
  readonly server: Destination;
}

/** Tracks open connections in the current namespace, unless they are tracked already. Returns the number added. */
export function adoptConnections(connections: readonly OpenConnection[]): number {
  using socket = Netlink.open(NETLINK_NETFILTER);
  const errors = socket.transact(connections.map((connection) => encodeRequest(connection, writeNewState, true)));
  const adopted = connections.filter((_, index) => errors[index] === undefined);
  // Kernels disagree on whether a new entry's status must include IPS_CONFIRMED, so a second request sets it.
  const updates = adopted.map((connection) => encodeRequest(connection, u32(CTA.status, ANSWERED), false));
  const isFailure = (error: Error | undefined) =>
    error !== undefined && !hasErrno(error, "EEXIST") && !hasErrno(error, "ENOENT");
  const failure = [...errors, ...socket.transact(updates)].find(isFailure);
  if (failure !== undefined) throw failure;
  return adopted.length;
}

function encodeRequest(
  connection: OpenConnection,
  writeState: (writer: MessageWriter, connection: OpenConnection) => void,
  isNew: boolean,
): Request {
  const { protocol, client, server } = connection;
  const writer = new MessageWriter(IPCTNL_MSG_CT_NEW, NLM_F_REQUEST | (isNew ? NLM_F_CREATE | NLM_F_EXCL : 0));
  const isIpv4 = client.ip.family === 4;
  writer
    .u8(isIpv4 ? 2 : 10)
    .u8(0)
    .u16(0);
  for (const [type, from, to] of [
    [CTA.original, client, server],
    [CTA.reply, server, client],
  ] as const) {
    writer.nest(type | NESTED, (tuple) => {
      tuple.nest(1 | NESTED, (ip) =>
        ip.attribute(isIpv4 ? 1 : 3, ipBytes(from.ip)).attribute(isIpv4 ? 2 : 4, ipBytes(to.ip)),
      );
      tuple.nest(2 | NESTED, (ports) =>
        ports
          .attributeU8(1, PROTOCOLS[protocol].number)
          .attributeU16Network(2, from.port)
          .attributeU16Network(3, to.port),
      );
    });
  }
  writeState(writer, connection);
  return { message: writer.finish(), tried: () => `track a connection to ${formatIp(server.ip)} port ${server.port}` };
}

function writeNewState(writer: MessageWriter, { protocol }: OpenConnection): void {
  u32(CTA.timeout, PROTOCOLS[protocol].timeoutSeconds)(writer);
  if (protocol !== "tcp") return;
  const flagsAndMask = Uint8Array.of(TCP_FLAGS, TCP_FLAGS);
  writer.nest(CTA.protocolInfo | NESTED, (info) =>
    info.nest(TCP_INFO.tcp | NESTED, (tcp) => {
      tcp.attributeU8(TCP_INFO.state, TCP_ESTABLISHED);
      tcp.attribute(TCP_INFO.originalFlags, flagsAndMask).attribute(TCP_INFO.replyFlags, flagsAndMask);
    }),
  );
}

import { type Attributes, MessageWriter, NESTED } from "../../netlink/attribute.ts";
import { NLM_F_REQUEST, type Request } from "../../netlink/netlink.ts";
import { AF } from "../../routing/address.ts";

/** Constants from linux/netfilter/nfnetlink.h and nfnetlink_conntrack.h. */
const SUBSYSTEM = 1 << 8;
export const IPCTNL_MSG_CT_NEW = SUBSYSTEM;
export const IPCTNL_MSG_CT_DELETE = SUBSYSTEM | 2;
export const CTA = {
  original: 1,
  reply: 2,
  status: 3,
  protocolInfo: 4,
  helper: 5,
  snat: 6,
  timeout: 7,
  mark: 8,
  id: 12,
  dnat: 13,
  zone: 18,
  labels: 22,
} as const;
export const TCP_INFO = { tcp: 1, state: 1, originalFlags: 4, replyFlags: 5 } as const;

/** The flag bits to change in both directions of a TCP connection. */
export interface TcpFlagChange {
  readonly set: number;
  readonly clear: number;
}

/** IP_CT_TCP_FLAG_SACK_PERM and IP_CT_TCP_FLAG_BE_LIBERAL, because a new entry does not know the sequence numbers. */
export const UNKNOWN_WINDOW: TcpFlagChange = { set: 0x02 | 0x08, clear: 0 };

export function writeTcpInfo(writer: MessageWriter, { set, clear }: TcpFlagChange, state?: number): void {
  const flagsAndMask = Uint8Array.of(set, set | clear);
  writer.nest(CTA.protocolInfo | NESTED, (info) =>
    info.nest(TCP_INFO.tcp | NESTED, (tcp) => {
      if (state !== undefined) tcp.attributeU8(TCP_INFO.state, state);
      tcp.attribute(TCP_INFO.originalFlags, flagsAndMask).attribute(TCP_INFO.replyFlags, flagsAndMask);
    }),
  );
}

/**
 * Spares a newer flow that has reused the client's port since the dump. The ID cannot show that, because the kernel
 * derives it from the original tuple and from memory that it reuses at once. The reply tuple also names the backend.
 */
export function buildDeleteRequest(family: 4 | 6, attributes: Attributes): Request {
  const writer = new MessageWriter(IPCTNL_MSG_CT_DELETE, NLM_F_REQUEST).u8(AF[family]).u8(0).u16(0);
  for (const type of [CTA.reply, CTA.id, CTA.zone]) {
    const payload = attributes.get(type);
    if (payload !== undefined) writer.attribute(type === CTA.reply ? type | NESTED : type, payload);
  }
  return { message: writer.finish(), tried: () => `delete a tracked IPv${family} connection` };
}

import type { MemberRecord } from "../../gossip/member.ts";
import type { Message, Packet } from "../../gossip/message.ts";
import { WIRE } from "../../gossip/settings.ts";
import type { Reader } from "../../gossip/wire.ts";

// Every release since a5a9f4e reads version 2 of the gossip packets, but up to 0.5.0 they send their requests in
// version 1. It has the same messages, without length prefixes.

export const PREVIOUS_PACKET_VERSION = 1;

/** A sender that reads version 2 adds a "nack" with a sequence number above this one, which no ping uses. */
const ANNOUNCEMENT_OFFSET = 2 ** 52;

interface Parsers {
  readonly getSender: (input: Reader) => MemberRecord;
  /** Returns undefined for an unknown type. */
  readonly getMessage: (input: Reader, type: number) => Message | undefined;
}

/** Reads the bytes after the version. The first release announces nothing, and cannot read any reply. */
export function decodePreviousPacket(input: Reader, { getSender, getMessage }: Parsers): Packet {
  const sender = getSender(input);
  const messages: Message[] = [];
  let isAnnounced = false;
  while (!input.atEnd) {
    if (messages.length === WIRE.list) throw input.refusal(`the packet has more than ${WIRE.list} messages`);
    const message = getMessage(input, input.byte());
    if (message === undefined || message.type === "claim") throw input.refusal("unknown message type");
    if (message.type === "nack" && message.sequence > ANNOUNCEMENT_OFFSET) isAnnounced = true;
    else messages.push(message);
  }
  return { sender, messages, ...(!isAnnounced && { isOutdated: true }) };
}

import { encodePacket } from "../../../gossip/codec.ts";
import type { Message, Packet } from "../../../gossip/message.ts";
import { WIRE } from "../../../gossip/settings.ts";
import { Reader } from "../../../gossip/wire.ts";

const ANNOUNCEMENT: Message = { type: "nack", sequence: 2 ** 52 + 2 };

/** Encodes a packet in version 1, as the previous release sends its requests. An outdated sender announces nothing. */
export function encodePreviousPacket({ sender, messages, isOutdated }: Packet): Uint8Array {
  const input = new Reader(
    encodePacket({ sender, messages: isOutdated ? messages : [ANNOUNCEMENT, ...messages] }).subarray(1),
    "gossip packet",
  );
  // Version 1 lacks the length prefixes, and the version in the header.
  const parts = [Uint8Array.of(1), input.bytes(WIRE.frame).subarray(1)];
  while (!input.atEnd) parts.push(Uint8Array.of(input.byte()), input.bytes(WIRE.frame));
  return new Uint8Array(Buffer.concat(parts));
}

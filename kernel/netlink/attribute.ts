import { NetError } from "../../lib/error.ts";

/** Length of struct nlmsghdr (linux/netlink.h). */
export const HEADER_LENGTH = 16;

/** NLA_F_NESTED, a flag in the type of an attribute. */
export const NESTED = 0x8000;

const NLA_HEADER = 4;
const NLA_TYPE_MASK = 0x3fff;

/**
 * All writers share this buffer, so that each message needs only one allocation. An overflow throws before an attribute
 * can exceed its 16-bit length.
 */
const scratch = new Uint8Array(64 << 10);
const view = new DataView(scratch.buffer);
const utf8 = new TextEncoder();

/**
 * Builds a netlink message from a header, a family-specific struct and attributes. Unless noted otherwise, integers use
 * host byte order, which is little-endian on both supported architectures.
 */
export class MessageWriter {
  private length = HEADER_LENGTH;

  /** Writes the nlmsghdr. The sequence number and port ID remain zero until the message is sent. */
  constructor(type: number, flags: number) {
    view.setUint32(0, 0, true);
    view.setUint16(4, type, true);
    view.setUint16(6, flags, true);
    view.setBigUint64(8, 0n, true);
  }

  /** The number of bytes written so far. */
  get size(): number {
    return this.length;
  }

  u8(value: number): this {
    scratch[this.length++] = value;
    return this;
  }

  u16(value: number): this {
    view.setUint16(this.length, value, true);
    this.length += 2;
    return this;
  }

  u32(value: number): this {
    view.setUint32(this.length, value, true);
    this.length += 4;
    return this;
  }

  attribute(type: number, payload: Uint8Array): this {
    this.open(type, payload.length);
    scratch.set(payload, this.length);
    return this.skip(payload.length);
  }

  attributeU8(type: number, value: number): this {
    this.open(type, 1);
    scratch[this.length] = value;
    return this.skip(1);
  }

  attributeU16(type: number, value: number): this {
    this.open(type, 2);
    view.setUint16(this.length, value, true);
    return this.skip(2);
  }

  /** Writes a 16-bit attribute, such as a port, in network byte order. */
  attributeU16Network(type: number, value: number): this {
    this.open(type, 2);
    view.setUint16(this.length, value, false);
    return this.skip(2);
  }

  attributeU32(type: number, value: number): this {
    this.open(type, 4);
    view.setUint32(this.length, value, true);
    return this.skip(4);
  }

  /** Writes a NUL-terminated string attribute. */
  attributeText(type: number, value: string): this {
    const start = this.length + NLA_HEADER;
    const { written } = utf8.encodeInto(value, scratch.subarray(start));
    this.open(type, written + 1);
    scratch[start + written] = 0;
    return this.skip(written + 1);
  }

  /** Nests the attributes that `fill` writes. Does not set {@link NESTED}, because `ip` omits it for link info. */
  nest(type: number, fill: (writer: this) => void): this {
    const start = this.length;
    this.length += NLA_HEADER;
    fill(this);
    view.setUint16(start, this.length - start, true);
    view.setUint16(start + 2, type, true);
    return this;
  }

  /** Returns a copy of the finished message. */
  finish(): Uint8Array {
    view.setUint32(0, this.length, true);
    return scratch.slice(0, this.length);
  }

  private open(type: number, payloadLength: number): void {
    view.setUint16(this.length, NLA_HEADER + payloadLength, true);
    view.setUint16(this.length + 2, type, true);
    this.length += NLA_HEADER;
  }

  /** Advances to the next 4-byte boundary (NLA_ALIGN). Zeroes the padding because the buffer is reused. */
  private skip(payloadLength: number): this {
    this.length += payloadLength;
    while (this.length % 4 !== 0) scratch[this.length++] = 0;
    return this;
  }
}

/** The attributes of one nesting level, by type. As in the kernel's parser, the last duplicate wins. */
export type Attributes = ReadonlyMap<number, Uint8Array>;

/**
 * Parses the attributes from `start` to the end of `bytes`. Pass `wanted` to skip other types: a link has about 100
 * attributes, and dcos-net uses 10 of them. Throws a `kernel` NetError if an attribute is truncated.
 */
export function readAttributes(bytes: Uint8Array, start = 0, wanted?: readonly number[]): Attributes {
  const attributes = new Map<number, Uint8Array>();
  for (let offset = start; offset + NLA_HEADER <= bytes.length;) {
    const length = attributeLength(bytes, offset);
    const type = readU16(bytes, offset + 2) & NLA_TYPE_MASK;
    if (wanted === undefined || wanted.includes(type)) {
      attributes.set(type, bytes.subarray(offset + NLA_HEADER, offset + length));
    }
    offset += (length + 3) & ~3;
  }
  return attributes;
}

/** Iterates over attributes. Unlike {@link readAttributes}, this preserves repeated types. */
export function forEachAttribute(
  bytes: Uint8Array,
  start: number,
  visit: (type: number, payload: Uint8Array) => void,
): void {
  for (let offset = start; offset + NLA_HEADER <= bytes.length;) {
    const length = attributeLength(bytes, offset);
    visit(readU16(bytes, offset + 2) & NLA_TYPE_MASK, bytes.subarray(offset + NLA_HEADER, offset + length));
    offset += (length + 3) & ~3;
  }
}

function attributeLength(bytes: Uint8Array, offset: number): number {
  const length = readU16(bytes, offset);
  if (length >= NLA_HEADER && offset + length <= bytes.length) return length;
  throw malformedReplyError(`invalid attribute length ${length} at offset ${offset} of ${bytes.length} bytes`);
}

/** Creates the error for a malformed netlink reply. */
export function malformedReplyError(reason: string): NetError {
  return new NetError("kernel", {
    tried: "read a netlink reply",
    reason,
    remedy: "report this with your kernel version",
  });
}

/** The integer readers are little-endian by default and throw a `kernel` NetError if the offset is out of bounds. */
export function readU8(bytes: Uint8Array, offset = 0): number {
  const value = bytes[offset];
  if (value === undefined) throw malformedReplyError(`expected at least ${offset + 1} bytes, got ${bytes.length}`);
  return value;
}

export function readU16(bytes: Uint8Array, offset = 0): number {
  return readU8(bytes, offset) | (readU8(bytes, offset + 1) << 8);
}

/** Reads a 16-bit integer in network byte order. */
export function readU16Network(bytes: Uint8Array, offset = 0): number {
  return (readU8(bytes, offset) << 8) | readU8(bytes, offset + 1);
}

export function readU32(bytes: Uint8Array, offset = 0): number {
  return readU16(bytes, offset) + readU16(bytes, offset + 2) * 0x10000;
}

import { messageOf, NetError } from "../lib/error.ts";
import type { LogEntry } from "./log-entry.ts";
import { type MemberRecord, memberRecord, STATES } from "./member.ts";
import type { Coverage, DigestEntry, Message, Packet, Position } from "./message.ts";
import { BUCKETS } from "./names.ts";
import type { Delta } from "./owner-log.ts";
import { WIRE } from "./settings.ts";
import { Counter, Reader, type Sink, Writer } from "./wire.ts";

// Version 1 has no length prefixes, so one unknown message type invalidates the whole packet. Version
// 2 prefixes the header and each message with a length, which lets a reader skip appended fields and new message
// types. Any other change requires version 3.
// Every packet announces the highest version that its sender supports. A node sends requests in version 1 and sends
// replies in the highest version that both nodes support, so upgrades and downgrades need no per-peer state.

/** The version that every node supports. Used for all packets except replies. */
export const COMMON_VERSION = 1;
/** The newest version that this release reads and writes. */
export const NEWEST_VERSION = 2;

/**
 * Version 1 announces the supported version as a "nack" whose sequence number is this offset plus the version. No ping
 * uses such a number, so a reader of only version 1 ignores the message.
 */
const VERSION_ANNOUNCEMENT_OFFSET = 2 ** 52;

const TYPES = [
  "ping",
  "ack",
  "ping-request",
  "nack",
  "member",
  "delta",
  "news",
  "buckets",
  "digest",
  "request",
  "end",
  "claim",
] as const satisfies readonly Message["type"][];

const NAME = /^[A-Za-z0-9._@:-]{1,253}$/;
const ADDRESS = /^(?:\d{1,3}(?:\.\d{1,3}){3}|\[[0-9a-f:.]{2,45}\]):\d{1,5}$/;

/** Serializes a packet without encrypting it. */
export function encodePacket({ sender, messages, reads }: Packet, version: number = COMMON_VERSION): Uint8Array {
  const out = new Writer();
  out.byte(version);
  if (version === COMMON_VERSION) {
    putSender(out, sender);
    if (reads > COMMON_VERSION) putMessage(out, buildVersionAnnouncement(reads));
    for (const message of messages) putMessage(out, message);
  } else {
    out.varint(encodedSize((counter) => putHead(counter, sender, reads)));
    putHead(out, sender, reads);
    for (const message of messages) {
      out.byte(TYPES.indexOf(message.type));
      out.varint(encodedSize((counter) => putBody(counter, message)));
      putBody(out, message);
    }
  }
  return out.finish();
}

/**
 * Parses a packet from this or a newer release. If any part is malformed, rejects the whole packet with a NetError
 * `invalid`.
 */
export function decodePacket(bytes: Uint8Array): Packet {
  const input = new Reader(bytes, "gossip packet");
  const version = input.byte();
  if (version === COMMON_VERSION) return decodeVersion1(input);
  if (version === NEWEST_VERSION) return decodeVersion2(input);
  throw new NetError("unsupported", {
    tried: "read a gossip packet",
    said: `the packet has version ${version}; this release supports ${COMMON_VERSION} to ${NEWEST_VERSION}`,
    remedy: "run the same release on all nodes",
  });
}

function decodeVersion1(input: Reader): Packet {
  const sender = getSender(input);
  const messages: Message[] = [];
  let reads = COMMON_VERSION;
  while (!input.atEnd) {
    checkCount(input, messages);
    const type = TYPES[input.byte()];
    if (type === undefined || type === "claim") throw input.refusal("unknown message type");
    const message = getBody(input, type);
    if (message.type === "nack" && message.sequence > VERSION_ANNOUNCEMENT_OFFSET)
      reads = message.sequence - VERSION_ANNOUNCEMENT_OFFSET;
    else messages.push(message);
  }
  return { sender, messages, reads };
}

function decodeVersion2(input: Reader): Packet {
  const head = input.part(WIRE.frame);
  const reads = head.varint();
  const sender = getSender(head);
  const messages: Message[] = [];
  while (!input.atEnd) {
    checkCount(input, messages);
    const type = TYPES[input.byte()];
    const body = input.part(WIRE.frame);
    if (type !== undefined) messages.push(getBody(body, type));
  }
  return { sender, messages, reads };
}

function checkCount(input: Reader, { length }: readonly Message[]): void {
  if (length === WIRE.list) throw input.refusal(`the packet has more than ${WIRE.list} messages`);
}

function buildVersionAnnouncement(reads: number): Message {
  return { type: "nack", sequence: VERSION_ANNOUNCEMENT_OFFSET + reads };
}

/** Returns the maximum size of an empty packet across all versions, in bytes. */
export function sizeOfEmpty(sender: MemberRecord): number {
  const common = encodedSize((counter) => {
    putSender(counter, sender);
    putMessage(counter, buildVersionAnnouncement(NEWEST_VERSION));
  });
  return 1 + common;
}

/** Returns the maximum encoded size of a message across all versions, in bytes. */
export function sizeOfMessage(message: Message): number {
  const length = encodedSize((counter) => putBody(counter, message));
  return 1 + encodedSize((counter) => counter.varint(length)) + length;
}

function encodedSize(put: (counter: Counter) => void): number {
  const counter = new Counter();
  put(counter);
  return counter.length;
}

/** Throws a NetError `invalid` unless `name` consists of 1 to 253 letters, digits, `.`, `_`, `-`, `@` or `:`. */
export function checkName(name: string): void {
  if (NAME.test(name)) return;
  throw new NetError("invalid", {
    tried: `use ${JSON.stringify(name)} as a node name`,
    said: "a name must have 1 to 253 characters and contain only letters, digits and . _ - @ :",
  });
}

/** Throws a NetError `invalid` unless `address` is a literal address with a port: `10.0.0.1:62501`, `[fd00::1]:62501`. */
export function checkAddress(address: string): void {
  if (isAddress(address)) return;
  throw new NetError("invalid", {
    tried: `use ${JSON.stringify(address)} as a node address`,
    remedy: "use the format 10.0.0.1:62501 or [fd00::1]:62501",
  });
}

function isAddress(address: string): boolean {
  const port = Number(address.slice(address.lastIndexOf(":") + 1));
  return address.length <= WIRE.address && ADDRESS.test(address) && port > 0 && port < 0x1_0000;
}

function putHead(out: Sink, sender: MemberRecord, reads: number): void {
  out.varint(reads);
  putSender(out, sender);
}

function getSender(input: Reader): MemberRecord {
  return memberRecord(getName(input), getAddress(input), input.varint(), input.varint(), "alive");
}

function putSender(out: Sink, sender: MemberRecord): void {
  out.text(sender.name);
  out.text(sender.address);
  out.varint(sender.generation);
  out.varint(sender.incarnation);
}

function putMessage(out: Sink, message: Message): void {
  out.byte(TYPES.indexOf(message.type));
  putBody(out, message);
}

function putBody(out: Sink, message: Message): void {
  switch (message.type) {
    case "ping":
      out.varint(message.sequence);
      out.text(message.target);
      out.word(message.root.a);
      out.word(message.root.b);
      return;
    case "ack":
      out.varint(message.sequence);
      out.word(message.root.a);
      out.word(message.root.b);
      return;
    case "ping-request":
      out.varint(message.sequence);
      out.text(message.target);
      out.text(message.address);
      return;
    case "nack":
      out.varint(message.sequence);
      return;
    case "member":
      putRecord(out, message.record);
      out.text(message.by);
      return;
    case "delta":
      putDelta(out, message.delta);
      return;
    case "news":
      putPosition(out, message.position);
      return;
    case "buckets":
      for (const hash of message.hashes) out.word(hash);
      return;
    case "digest":
      putDigest(out, message.cover, message.entries, message.reply);
      return;
    case "request":
      out.varint(message.wants.length);
      for (const position of message.wants) putPosition(out, position);
      return;
    case "end":
      out.byte(message.more ? 1 : 0);
      return;
    case "claim":
      out.varint(message.since);
      return;
  }
}

function getBody(input: Reader, type: Message["type"]): Message {
  switch (type) {
    case "ping": {
      const sequence = input.varint();
      const target = input.text(WIRE.name);
      return { type, sequence, target, root: { a: input.word(), b: input.word() } };
    }
    case "ack":
      return { type, sequence: input.varint(), root: { a: input.word(), b: input.word() } };
    case "ping-request":
      return { type, sequence: input.varint(), target: getName(input), address: getAddress(input) };
    case "nack":
      return { type, sequence: input.varint() };
    case "member":
      return { type, record: getRecord(input), by: getOptionalName(input) };
    case "delta":
      return { type, delta: getDelta(input) };
    case "news":
      return { type, position: getPosition(input) };
    case "buckets":
      return { type, hashes: Uint32Array.from({ length: BUCKETS }, () => input.word()) };
    case "digest":
      return {
        type,
        cover: input.list(WIRE.list, getCoverage),
        entries: input.list(WIRE.list, getDigestEntry),
        reply: getBoolean(input),
      };
    case "request":
      return { type, wants: input.list(WIRE.list, getPosition) };
    case "end":
      return { type, more: getBoolean(input) };
    case "claim":
      return { type, since: input.varint() };
  }
}

function putRecord(out: Sink, record: MemberRecord): void {
  out.text(record.name);
  out.text(record.address);
  out.varint(record.generation);
  out.varint(record.incarnation);
  out.byte(STATES.indexOf(record.state));
}

function getRecord(input: Reader): MemberRecord {
  const name = getName(input);
  const address = getAddress(input);
  const generation = input.varint();
  const incarnation = input.varint();
  const state = STATES[input.byte()];
  if (state === undefined) throw input.refusal("a member has an unknown state");
  return memberRecord(name, address, generation, incarnation, state);
}

function putPosition(out: Sink, { owner, generation, version, base }: Position): void {
  out.text(owner);
  out.varint(generation);
  out.varint(version);
  out.varint(base);
}

function getPosition(input: Reader): Position {
  return { owner: getName(input), generation: input.varint(), version: input.varint(), base: input.varint() };
}

function putDelta(out: Sink, { owner, generation, from, to, latest, floor, entries }: Delta): void {
  out.text(owner);
  out.varint(generation);
  out.varint(from);
  out.varint(to - from);
  out.varint(latest - to);
  out.varint(floor);
  out.varint(entries.length);
  let last = from;
  for (const { key, version, value } of entries) {
    out.text(key);
    out.varint(version - last);
    last = version;
    out.byte(value === undefined ? 0 : 1);
    if (value !== undefined) out.bytes(value);
  }
}

function getDelta(input: Reader): Delta {
  const owner = getName(input);
  const generation = input.varint();
  const from = input.varint();
  const to = addChecked(input, from, input.varint());
  const latest = addChecked(input, to, input.varint());
  const floor = input.varint();
  const count = input.count(WIRE.list);
  const entries: LogEntry[] = [];
  for (let last = from; entries.length < count;) {
    const key = input.text(WIRE.key);
    const version = addChecked(input, last, input.varint());
    if (key === "" || version === last || version > to) throw input.refusal("a fact is malformed");
    last = version;
    entries.push({ key, version, value: getBoolean(input) ? input.bytes(WIRE.value) : undefined });
  }
  return { owner, generation, from, to, latest, floor, entries };
}

function putDigest(out: Sink, cover: readonly Coverage[], entries: readonly DigestEntry[], reply: boolean): void {
  out.varint(cover.length);
  for (const { bucket, part, parts } of cover) {
    out.byte(bucket);
    out.varint(part);
    out.varint(parts);
  }
  out.varint(entries.length);
  for (const { record, absentSeconds, generation, version } of entries) {
    putRecord(out, record);
    out.varint(absentSeconds);
    out.varint(generation);
    out.varint(version);
  }
  out.byte(reply ? 1 : 0);
}

function getCoverage(input: Reader): Coverage {
  const bucket = input.byte();
  const part = input.varint();
  const parts = input.varint();
  if (bucket >= BUCKETS || part >= parts) throw input.refusal("a digest range is malformed");
  return { bucket, part, parts };
}

function getDigestEntry(input: Reader): DigestEntry {
  const record = getRecord(input);
  return { record, absentSeconds: input.varint(), generation: input.varint(), version: input.varint() };
}

function getName(input: Reader): string {
  const name = input.text(WIRE.name);
  if (!NAME.test(name)) throw input.refusal("a node name is malformed");
  return name;
}

function getOptionalName(input: Reader): string {
  const name = input.text(WIRE.name);
  if (name !== "" && !NAME.test(name)) throw input.refusal("a node name is malformed");
  return name;
}

function getAddress(input: Reader): string {
  const address = input.text(WIRE.address);
  if (!isAddress(address)) throw input.refusal("a node address is malformed");
  return address;
}

function getBoolean(input: Reader): boolean {
  const byte = input.byte();
  if (byte > 1) throw input.refusal("a flag is neither 0 nor 1");
  return byte === 1;
}

function addChecked(input: Reader, a: number, b: number): number {
  if (a + b > Number.MAX_SAFE_INTEGER) throw input.refusal("a number is too large");
  return a + b;
}

/** Extracts the cause of a {@link decodePacket} error for logging. */
export function errorCause(error: unknown): string {
  return error instanceof NetError ? (error.said ?? error.message) : messageOf(error);
}

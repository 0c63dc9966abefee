import { decodePreviousPacket, PREVIOUS_PACKET_VERSION } from "../history/previous-release/gossip.ts";
import { messageOf, NetError } from "../lib/error.ts";
import type { LogEntry } from "./log-entry.ts";
import { type MemberRecord, memberRecord, STATES } from "./member.ts";
import type { Coverage, DigestEntry, Message, Packet, Position } from "./message.ts";
import { BUCKETS } from "./names.ts";
import type { Delta } from "./owner-log.ts";
import { WIRE } from "./settings.ts";
import { Counter, Reader, type Sink, Writer } from "./wire.ts";

/**
 * The header and each message have a length prefix, so a reader skips appended fields and new message types. Any other
 * change requires a new version. For that case, the header repeats the highest version that the sender reads.
 */
export const PACKET_VERSION = 2;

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
export function encodePacket({ sender, messages }: Packet): Uint8Array {
  const out = new Writer();
  out.byte(PACKET_VERSION);
  out.varint(encodedSize((counter) => putHead(counter, sender)));
  putHead(out, sender);
  for (const message of messages) {
    out.byte(TYPES.indexOf(message.type));
    out.varint(encodedSize((counter) => putBody(counter, message)));
    putBody(out, message);
  }
  return out.finish();
}

/** Parses a packet. If any part is malformed, rejects the whole packet with a NetError `invalid`. */
export function decodePacket(bytes: Uint8Array): Packet {
  const input = new Reader(bytes, "gossip packet");
  const version = input.byte();
  if (version === PREVIOUS_PACKET_VERSION) return decodePreviousPacket(input, { getSender, getMessage });
  if (version !== PACKET_VERSION) {
    throw new NetError("unsupported", {
      tried: "read a gossip packet",
      reason: `the packet has version ${version}; this node sends version ${PACKET_VERSION}`,
      remedy: "run the same release on all nodes",
    });
  }
  const head = input.part(WIRE.frame);
  head.varint();
  const sender = getSender(head);
  const messages: Message[] = [];
  while (!input.atEnd) {
    if (messages.length === WIRE.list) throw input.refusal(`the packet has more than ${WIRE.list} messages`);
    const type = input.byte();
    const message = getMessage(input.part(WIRE.frame), type);
    if (message !== undefined) messages.push(message);
  }
  return { sender, messages };
}

/** Returns the size of a packet without messages, in bytes. */
export function sizeOfEmpty(sender: MemberRecord): number {
  return sizeOfPart((counter) => putHead(counter, sender));
}

/** Returns the encoded size of a message, in bytes. */
export function sizeOfMessage(message: Message): number {
  return sizeOfPart((counter) => putBody(counter, message));
}

/** A part starts with the version or type, and with its length. */
function sizeOfPart(put: (counter: Counter) => void): number {
  const length = encodedSize(put);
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
    reason: "a name must have 1 to 253 characters and contain only letters, digits and . _ - @ :",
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

function getSender(input: Reader): MemberRecord {
  return memberRecord(getName(input), getAddress(input), input.varint(), input.varint(), "alive");
}

function putHead(out: Sink, sender: MemberRecord): void {
  out.varint(PACKET_VERSION);
  out.text(sender.name);
  out.text(sender.address);
  out.varint(sender.generation);
  out.varint(sender.incarnation);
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

/** Returns undefined for an unknown type. */
function getMessage(input: Reader, typeNumber: number): Message | undefined {
  const type = TYPES[typeNumber];
  if (type === undefined) return undefined;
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
  return error instanceof NetError ? (error.reason ?? error.message) : messageOf(error);
}

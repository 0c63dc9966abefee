import { CLASS, FLAG, OPTION, PLAIN_UDP_BYTES, RCODE, TYPE } from "./codes.ts";
import { isCookieLength } from "./cookie.ts";
import { type Name, readName } from "./name.ts";

export const HEADER_BYTES = 12;

/** The client's OPT record (RFC 6891 section 6.1). */
export interface Edns {
  /** The client's UDP payload size in bytes, at least 512. */
  readonly size: number;
  readonly version: number;
  readonly dnssecOk: boolean;
  /** Content of the client's cookie option (RFC 7873). */
  readonly cookie?: Uint8Array;
  /** The cookie option for the reply, including its header. */
  readonly replyCookie?: Uint8Array;
}

/** A parsed query. */
export interface Query {
  readonly id: number;
  /** The header's flag word. */
  readonly flags: number;
  readonly name: Name;
  readonly type: number;
  /** The raw question section. The reply must preserve its letter case (draft-vixie-dnsext-dns0x20). */
  readonly question: Uint8Array;
  readonly edns: Edns | undefined;
}

/** Indicates whether to answer a message, reject it with a response code or drop it. */
export type DecodeResult =
  | { readonly outcome: "query"; readonly query: Query }
  | { readonly outcome: "refused"; readonly query: Query; readonly rcode: number }
  | { readonly outcome: "dropped" };

/**
 * Parses a query. Drops messages shorter than a header, and drops responses because answering them could start a loop.
 * A malformed query gets FORMERR, which includes the question if it could be parsed.
 */
export function decodeQuery(message: Uint8Array): DecodeResult {
  if (message.length < HEADER_BYTES) return { outcome: "dropped" };
  const flags = u16(message, 2);
  if ((flags & FLAG.QR) !== 0) return { outcome: "dropped" };
  const head = { id: u16(message, 0), flags };
  const question = u16(message, 4) === 1 ? readQuestion(message) : undefined;
  const query: Query = question === undefined ? { ...head, ...NO_QUESTION } : { ...head, ...question, edns: undefined };
  if ((flags & 0x7800) !== 0) return { outcome: "refused", query, rcode: RCODE.NOTIMP };
  if (question === undefined) return { outcome: "refused", query, rcode: RCODE.FORMERR };
  const additional = readAdditional(message, question.end);
  if (additional === undefined) return { outcome: "refused", query, rcode: RCODE.FORMERR };
  const queryWithEdns = { ...query, edns: additional.edns };
  if ((additional.edns?.version ?? 0) !== 0) return { outcome: "refused", query: queryWithEdns, rcode: RCODE.BADVERS };
  if (question.class !== CLASS.IN && question.class !== CLASS.ANY) {
    return { outcome: "refused", query: queryWithEdns, rcode: RCODE.REFUSED };
  }
  return { outcome: "query", query: queryWithEdns };
}

const NO_QUESTION = { name: "", type: 0, question: new Uint8Array(0), edns: undefined };

interface Question {
  readonly name: Name;
  readonly type: number;
  readonly class: number;
  readonly question: Uint8Array;
  readonly end: number;
}

/** Rejects compressed names: a pointer could only target the header, which differs in the response. */
function readQuestion(message: Uint8Array): Question | undefined {
  const read = readName(message, HEADER_BYTES);
  if (read === undefined || read.end + 4 > message.length || hasPointer(message, HEADER_BYTES)) return undefined;
  const end = read.end + 4;
  return {
    name: read.name,
    type: u16(message, read.end),
    class: u16(message, read.end + 2),
    question: message.slice(HEADER_BYTES, end),
    end,
  };
}

/** Returns true if an already validated name ends in a compression pointer. */
function hasPointer(message: Uint8Array, start: number): boolean {
  let offset = start;
  for (let size = message[offset] ?? 0; size > 0; size = message[offset] ?? 0) {
    if (size >= 0xc0) return true;
    offset += size + 1;
  }
  return false;
}

/** Finds the OPT record after the question. Returns undefined if the remaining records are malformed. */
function readAdditional(message: Uint8Array, start: number): { edns: Edns | undefined } | undefined {
  const before = u16(message, 6) + u16(message, 8);
  const total = before + u16(message, 10);
  let edns: Edns | undefined;
  let offset = start;
  for (let index = 0; index < total; index++) {
    const record = readRecord(message, offset);
    if (record === undefined) return undefined;
    if (record.type === TYPE.OPT) {
      // RFC 6891 section 6.1.1 allows one OPT record, owned by the root, in the additional section.
      if (edns !== undefined || record.name !== "" || index < before) return undefined;
      edns = readOpt(message, record);
      if (edns === undefined) return undefined;
    }
    offset = record.end;
  }
  return offset === message.length ? { edns } : undefined;
}

/** A record in a message. */
export interface WireRecord {
  readonly name: Name;
  readonly type: number;
  readonly class: number;
  /** TTL in seconds. An OPT record stores flags here. */
  readonly ttl: number;
  /** Offset of the 4-byte TTL. */
  readonly ttlAt: number;
  /** Offset of the record data. */
  readonly dataAt: number;
  /** Offset of the first byte after the record. */
  readonly end: number;
}

/** Parses the record at `offset`. Returns undefined if it is malformed. */
export function readRecord(message: Uint8Array, offset: number): WireRecord | undefined {
  const owner = readName(message, offset);
  if (owner === undefined || owner.end + 10 > message.length) return undefined;
  const at = owner.end;
  const dataAt = at + 10;
  const end = dataAt + u16(message, at + 8);
  if (end > message.length) return undefined;
  return {
    name: owner.name,
    type: u16(message, at),
    class: u16(message, at + 2),
    ttl: u16(message, at + 4) * 65_536 + u16(message, at + 6),
    ttlAt: at + 4,
    dataAt,
    end,
  };
}

/** Validates option lengths and extracts the first cookie. Other options are ignored. */
function readOpt(message: Uint8Array, { class: size, ttl, dataAt, end }: WireRecord): Edns | undefined {
  let offset = dataAt;
  let cookie: Uint8Array | undefined;
  while (offset + 4 <= end) {
    const [content, length] = [offset + 4, u16(message, offset + 2)];
    if (u16(message, offset) === OPTION.COOKIE && content + length <= end) {
      if (!isCookieLength(length)) return undefined;
      cookie ??= message.slice(content, content + length);
    }
    offset = content + length;
  }
  if (offset !== end) return undefined;
  const bare = { size: Math.max(size, PLAIN_UDP_BYTES), version: (ttl >>> 16) & 0xff, dnssecOk: (ttl & 0x8000) !== 0 };
  return cookie === undefined ? bare : { ...bare, cookie };
}

export function u16(bytes: Uint8Array, offset: number): number {
  return ((bytes[offset] ?? 0) << 8) | (bytes[offset + 1] ?? 0);
}

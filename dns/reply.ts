import { CLASS, EDNS_UDP_BYTES, FLAG, OPTION, TCP_BYTES, TYPE } from "./codes.ts";
import { HEADER_BYTES, type Query } from "./message.ts";
import { type Name, parentName } from "./name.ts";
import { type DnsRecord, encodeAddress, type RecordData, recordType } from "./record.ts";

/** An Extended DNS Error (RFC 8914). */
export interface ExtendedError {
  readonly code: number;
  readonly text: string;
}

/** An answer before it is encoded. */
export interface Reply {
  readonly rcode: number;
  readonly authoritative: boolean;
  readonly answers: readonly DnsRecord[];
  readonly authority: readonly DnsRecord[];
  /** Additional records, which are omitted if they do not fit. */
  readonly additional: readonly DnsRecord[];
  readonly extendedError?: ExtendedError;
  /** Forces the TC flag so that the client retries over TCP. */
  readonly truncated?: boolean;
}

export interface EncodeOptions {
  /** Maximum message size in bytes. */
  readonly limit: number;
  /** Whether the server forwards: the RA flag. */
  readonly recursion: boolean;
}

/** The OPT fields that depend on the reply rather than the query. */
export interface OptContent {
  /** The OPT record carries the upper bits of the response code. */
  readonly rcode: number;
  readonly extendedError?: ExtendedError | undefined;
}

/** A reply without records. */
export function emptyReply(rcode: number, extendedError?: ExtendedError): Reply {
  const bare = { rcode, authoritative: false, answers: [], authority: [], additional: [] };
  return extendedError === undefined ? bare : { ...bare, extendedError };
}

/** Encodes a reply. If it is too large, includes as many answers as fit and sets TC. */
export function encodeReply(query: Query, reply: Reply, options: EncodeOptions): Uint8Array {
  const opt = query.edns === undefined ? new Uint8Array(0) : encodeOpt(query, reply);
  const writer = new Writer(options.limit - opt.length);
  writer.begin(query);
  const answers = writer.section(reply.answers);
  const authority = answers === reply.answers.length ? writer.section(reply.authority) : 0;
  const truncated = reply.truncated === true || answers + authority < reply.answers.length + reply.authority.length;
  const additional = truncated ? 0 : writer.section(reply.additional);
  const message = writer.finish(opt);
  const view = new DataView(message.buffer, message.byteOffset);
  view.setUint16(0, query.id);
  view.setUint16(2, buildReplyFlags(query, reply, options.recursion) | (truncated ? FLAG.TC : 0));
  view.setUint16(4, query.question.length === 0 ? 0 : 1);
  view.setUint16(6, answers);
  view.setUint16(8, authority);
  view.setUint16(10, additional + (opt.length === 0 ? 0 : 1));
  return message;
}

function buildReplyFlags({ flags }: Query, { rcode, authoritative }: Reply, recursion: boolean): number {
  const echoedFlags = flags & (0x7800 | FLAG.RD | FLAG.CD);
  return FLAG.QR | echoedFlags | (authoritative ? FLAG.AA : 0) | (recursion ? FLAG.RA : 0) | (rcode & 0xf);
}

/** OPT record (RFC 6891 section 6.1.2) with the extended error and the cookie of the reply. */
export function encodeOpt({ edns }: Query, { rcode, extendedError }: OptContent): Uint8Array {
  const options: number[] = [...(edns?.replyCookie ?? [])];
  if (extendedError !== undefined) {
    const text = new TextEncoder().encode(extendedError.text.slice(0, 200));
    const length = text.length + 2;
    options.push(0, OPTION.EXTENDED_ERROR, length >> 8, length & 0xff);
    options.push(extendedError.code >> 8, extendedError.code & 0xff, ...text);
  }
  const dnssecOk = edns?.dnssecOk === true ? 0x80 : 0;
  const size = [EDNS_UDP_BYTES >> 8, EDNS_UDP_BYTES & 0xff];
  const length = [options.length >> 8, options.length & 0xff];
  return new Uint8Array([0, 0, TYPE.OPT, ...size, rcode >> 4, 0, dnssecOk, 0, ...length, ...options]);
}

/** Scratch buffer with room for the largest message plus one overflowing record. */
const SCRATCH = new Uint8Array(TCP_BYTES + 2048);
const BACKSLASH = 0x5c;

/**
 * Writes records with name compression (RFC 1035 section 4.1.4). Only one writer may be active because all share the
 * scratch buffer.
 */
class Writer {
  #length = HEADER_BYTES;
  readonly #limit: number;
  readonly #offsets = new Map<Name, number>();

  constructor(limit: number) {
    this.#limit = limit;
    SCRATCH.fill(0, 0, HEADER_BYTES);
  }

  begin({ question, name }: Query): void {
    this.#put(question);
    let offset = HEADER_BYTES;
    for (let rest = name; rest !== ""; rest = parentName(rest)) {
      this.#offsets.set(rest, offset);
      offset += (question[offset - HEADER_BYTES] ?? 0) + 1;
    }
  }

  /** Writes as many records as fit and returns their count. */
  section(records: readonly DnsRecord[]): number {
    for (const [index, record] of records.entries()) {
      const start = this.#length;
      this.#writeRecord(record);
      if (this.#length > this.#limit) {
        this.#rollBack(start);
        return index;
      }
    }
    return records.length;
  }

  /** Appends `tail` and returns a copy of the message. */
  finish(tail: Uint8Array): Uint8Array {
    this.#put(tail);
    return SCRATCH.slice(0, this.#length);
  }

  #rollBack(start: number): void {
    this.#length = start;
    for (const [name, offset] of this.#offsets) if (offset >= start) this.#offsets.delete(name);
  }

  #writeRecord({ name, ttl, data }: DnsRecord): void {
    this.#writeName(name, true);
    this.#writeU16(recordType(data));
    this.#writeU16(CLASS.IN);
    this.#writeU32(ttl);
    const lengthAt = this.#length;
    this.#writeU16(0);
    this.#writeData(data);
    const length = this.#length - lengthAt - 2;
    SCRATCH[lengthAt] = length >> 8;
    SCRATCH[lengthAt + 1] = length;
  }

  #writeData(data: RecordData): void {
    switch (data.type) {
      case "A":
      case "AAAA":
        this.#put(encodeAddress(data));
        break;
      case "SRV":
        this.#writeU16(data.priority);
        this.#writeU16(data.weight);
        this.#writeU16(data.port);
        // RFC 2782: the target must not be compressed.
        this.#writeName(data.target, false);
        break;
      case "SOA":
        this.#writeName(data.mname, true);
        this.#writeName(data.rname, true);
        this.#writeU32(data.serial);
        this.#writeU32(data.refresh);
        this.#writeU32(data.retry);
        this.#writeU32(data.expire);
        this.#writeU32(data.minimum);
        break;
      default:
        this.#writeName(data.target, true);
    }
  }

  #writeName(name: Name, compress: boolean): void {
    for (let rest = name; rest !== ""; rest = parentName(rest)) {
      const before = this.#offsets.get(rest);
      if (before !== undefined && compress) {
        this.#writeU16(0xc000 | before);
        return;
      }
      if (before === undefined && this.#length < 0x4000) this.#offsets.set(rest, this.#length);
      this.#writeFirstLabel(rest);
    }
    SCRATCH[this.#length++] = 0;
  }

  #writeFirstLabel(name: Name): void {
    const lengthAt = this.#length++;
    for (let index = 0; index < name.length && name[index] !== "."; index++) {
      const code = name.charCodeAt(index);
      const isEscaped = code === BACKSLASH;
      SCRATCH[this.#length++] = isEscaped ? Number(name.slice(index + 1, index + 4)) : code;
      if (isEscaped) index += 3;
    }
    SCRATCH[lengthAt] = this.#length - lengthAt - 1;
  }

  #writeU16(value: number): void {
    SCRATCH[this.#length] = value >> 8;
    SCRATCH[this.#length + 1] = value;
    this.#length += 2;
  }

  #writeU32(value: number): void {
    this.#writeU16(value >>> 16);
    this.#writeU16(value & 0xffff);
  }

  #put(content: Uint8Array): void {
    SCRATCH.set(content, this.#length);
    this.#length += content.length;
  }
}

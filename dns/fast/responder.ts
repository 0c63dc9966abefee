import { EDNS_UDP_BYTES, FLAG, PLAIN_UDP_BYTES, RCODE, TYPE } from "../codes.ts";
import { packQuestionFlags } from "../forward/question.ts";
import { LARGE_BYTES } from "../rate.ts";
import {
  A_BYTES,
  AAAA_BYTES,
  ANSWER,
  CONTAINER_TAIL_BYTES,
  CONTROL,
  EMPTY,
  ENTRY_WORDS,
  FNV_OFFSET_BASIS,
  FNV_PRIME,
  KEY_TAIL_BYTES,
  LIFETIME_BITS,
  MAX_HITS,
  MAX_KEY_BYTES,
  OTHER_TYPES,
  put16,
  putKeyTail,
  REGION_WORDS,
  REMOVED,
  ZONE_TAIL_BYTES,
} from "./layout.ts";
import { MarkReader, NO_ZONE } from "./mark-reader.ts";

const HEADER = 12;
const OPT_BYTES = 11;
/** Size of a record's type, class, TTL and data length. */
const RECORD_FIELD_BYTES = 10;
const LIFETIME_MASK = 2 ** LIFETIME_BITS - 1;

/** ASCII lowercase lookup table. */
const LOWER = Uint8Array.from({ length: 256 }, (_, byte) => (byte >= 0x41 && byte <= 0x5a ? byte + 0x20 : byte));

/**
 * Serves A, AAAA, NODATA, NXDOMAIN and cached responses from the shared table without allocating. The output is
 * byte-identical to the main thread's response. The main thread handles malformed queries, names without an entry that
 * may exist, and queries with extra records or EDNS options.
 */
export class Responder {
  readonly #words: Int32Array;
  readonly #bytes: Uint8Array;
  readonly #name = new Uint8Array(MAX_KEY_BYTES);
  readonly #marks: MarkReader;
  readonly #recursionFlag: number;
  #nameEnd = 0;
  #nameLength = 0;
  #ednsUdpSize = 0;
  #dnssecOk = 0;
  #recordsOffset = 0;
  #recordCount = 0;
  #recordBytes = 0;

  constructor(memory: SharedArrayBuffer, recursion: boolean) {
    this.#words = new Int32Array(memory);
    this.#bytes = new Uint8Array(memory);
    this.#marks = new MarkReader(this.#words, this.#name);
    this.#recursionFlag = recursion ? FLAG.RA : 0;
  }

  /**
   * Reads the query from `input` at offset `at` and writes the reply to `output` at offset `out`. Returns the length of
   * the reply, or 0 if the main thread must answer.
   */
  respond(input: Uint8Array, at: number, length: number, output: Uint8Array, out: number): number {
    const hash = this.#readQuery(input, at, length);
    const end = this.#nameEnd;
    if (end === 0) return 0;
    const type = u16(input, end);
    const entry = this.#find(hash, 0, this.#nameLength);
    if (entry !== 0)
      return this.#chooseRecords(entry, type) ? this.#write(input, at, output, out, this.#recursionFlag) : 0;
    const cached = this.#recursionFlag === 0 ? 0 : this.#respondFromCache(hash, input, at, output, out);
    return cached > 0 ? cached : this.#deny(this.#findZone(type), input, at, output, out);
  }

  /**
   * Like {@link respond}, for a query on the socket with the descriptor `container`. Short names take precedence there,
   * and the cache does not apply, because the container's runtime resolves external names. Without `hasZones`, only
   * short names are answered.
   */
  respondInContainer(
    container: number,
    input: Uint8Array,
    at: number,
    length: number,
    output: Uint8Array,
    out: number,
    hasZones = true,
  ): number {
    const hash = this.#readQuery(input, at, length);
    if (this.#nameEnd === 0) return 0;
    const type = u16(input, this.#nameEnd);
    const shortName = this.#findWithTail(0, container, CONTAINER_TAIL_BYTES);
    if (shortName !== 0)
      return this.#chooseShortName(shortName, type) ? this.#write(input, at, output, out, FLAG.RA) : 0;
    const zone = hasZones ? this.#findZone(type) : NO_ZONE;
    if (zone === NO_ZONE || this.#marks.isWatched(container)) return 0;
    const entry = this.#find(hash, 0, this.#nameLength);
    if (entry === 0) return this.#deny(zone, input, at, output, out);
    return this.#chooseRecords(entry, type) ? this.#write(input, at, output, out, this.#recursionFlag) : 0;
  }

  /** Strips the records from the last reply and sets TC so that the client retries over TCP. Returns the new length. */
  truncate(output: Uint8Array, out: number): number {
    const end = HEADER + this.#nameLength + 4;
    output[out + 2] = (output[out + 2] ?? 0) | (FLAG.TC >> 8);
    for (let index = 6; index < HEADER; index++) output[out + index] = 0;
    output[out + 11] = this.#ednsUdpSize === 0 ? 0 : 1;
    return this.#appendOpt(output, out, end);
  }

  /** Writes an authoritative reply with the selected records. `flags` are added to the header. */
  #write(input: Uint8Array, at: number, output: Uint8Array, out: number, flags: number): number {
    const question = this.#nameEnd + 4 - at;
    const base = out + question;
    const room = this.#maxReplyBytes() - question;
    const isNegative = this.#recordCount === 0;
    const answers = isNegative ? 0 : Math.min(this.#recordCount, Math.floor(room / this.#recordBytes));
    if (isNegative && this.#recordBytes > room) return 0;
    // Copy the header and question. The flags and counts are overwritten below.
    for (let index = 0; index < question; index++) output[out + index] = input[at + index] ?? 0;
    const truncated = answers < this.#recordCount ? FLAG.TC : 0;
    const echoedFlags = u16(input, at + 2) & (FLAG.RD | FLAG.CD);
    put16(output, out + 2, FLAG.QR | FLAG.AA | flags | truncated | echoedFlags);
    put16(output, out + 4, 1);
    put16(output, out + 6, answers);
    put16(output, out + 8, isNegative && this.#recordBytes > 0 ? 1 : 0);
    put16(output, out + 10, this.#ednsUdpSize === 0 ? 0 : 1);
    if (isNegative) this.#copy(this.#recordsOffset, this.#recordBytes, output, base);
    else this.#copyRotated(answers, u16(input, at), output, base);
    return this.#appendOpt(output, out, question + (isNegative ? 1 : answers) * this.#recordBytes);
  }

  /** Reverse names depend on the client, and zone transfers are refused. */
  #findZone(type: number): number {
    return type === TYPE.PTR || type >= TYPE.IXFR ? NO_ZONE : this.#marks.findZone(this.#nameLength);
  }

  /** Writes NXDOMAIN if the name is certainly missing. `zone` is the offset of the zone within the name. */
  #deny(zone: number, input: Uint8Array, at: number, output: Uint8Array, out: number): number {
    const entry = zone === NO_ZONE ? 0 : this.#findWithTail(zone, 0, ZONE_TAIL_BYTES);
    if (entry === 0 || !this.#marks.isMissing()) return 0;
    this.#chooseSoa(entry);
    const length = this.#write(input, at, output, out, this.#recursionFlag | RCODE.NXDOMAIN);
    // A rate-limited reply has another response code.
    if (length === 0 || length > LARGE_BYTES) return 0;
    // The record was encoded after a question for the apex, so the labels before the zone move each pointer's target.
    const mname = shiftPointer(output, out + HEADER + this.#nameLength + 4, zone) + RECORD_FIELD_BYTES;
    shiftPointer(output, shiftPointer(output, mname, zone), zone);
    return length;
  }

  /**
   * Selects the records for the reply by setting their offset (`#recordsOffset`), number (`#recordCount`) and size in
   * bytes (`#recordBytes`). If `#recordCount` is 0, the other two fields describe the SOA record. Returns false if the
   * main thread must answer.
   */
  #chooseRecords(entry: number, type: number): boolean {
    if (type === TYPE.A || type === TYPE.AAAA) return this.#chooseAddresses(entry, type) || this.#chooseSoa(entry);
    return type < TYPE.IXFR && ((this.#words[entry] ?? 0) & OTHER_TYPES) === 0 && this.#chooseSoa(entry);
  }

  /** Like Docker, answers only A, AAAA and MX queries for a short name, and sends no SOA record. */
  #chooseShortName(entry: number, type: number): boolean {
    if (type !== TYPE.A && type !== TYPE.AAAA && type !== TYPE.MX) return false;
    return this.#chooseAddresses(entry, type) || this.#choose(0, 0, 0);
  }

  /** Returns false if the entry has no address of the type. */
  #chooseAddresses(entry: number, type: number): boolean {
    const counts = this.#words[entry + 1] ?? 0;
    const first = (entry + ENTRY_WORDS) * 4 + ((this.#words[entry] ?? 0) & 0xffff);
    const second = first + (counts & 0xffff) * A_BYTES;
    if (type === TYPE.A && (counts & 0xffff) > 0) return this.#choose(first, counts & 0xffff, A_BYTES);
    return type === TYPE.AAAA && counts >>> 16 > 0 && this.#choose(second, counts >>> 16, AAAA_BYTES);
  }

  #chooseSoa(entry: number): true {
    const soa = this.#words[entry + 2] ?? 0;
    return this.#choose((soa + 1) * 4, 0, this.#words[soa] ?? 0);
  }

  #choose(from: number, count: number, size: number): true {
    this.#recordsOffset = from;
    this.#recordCount = count;
    this.#recordBytes = size;
    return true;
  }

  /** Returns the hash of the query name. Sets `#nameEnd` to 0 if the fast path cannot handle the query. */
  #readQuery(input: Uint8Array, at: number, length: number): number {
    this.#nameEnd = 0;
    // Accept only a standard query with one question and an optional OPT record.
    if (length < HEADER + 5 || ((input[at + 2] ?? 0) & 0xf8) !== 0) return 0;
    if (u16(input, at + 4) !== 1 || u16(input, at + 6) !== 0 || u16(input, at + 8) !== 0) return 0;
    const hash = this.#readName(input, at + HEADER, at + length);
    if (this.#nameEnd === 0) return 0;
    const end = this.#nameEnd;
    if (u16(input, end + 2) !== 1 || !this.#readOpt(input, end + 4, at + length, u16(input, at + 10)))
      this.#nameEnd = 0;
    return hash;
  }

  /** Writes a cached upstream response if it is fresh and fits. */
  #respondFromCache(nameHash: number, input: Uint8Array, at: number, output: Uint8Array, out: number): number {
    const flags = u16(input, at + 2);
    if ((flags & FLAG.RD) === 0) return 0;
    const end = this.#nameEnd;
    const length = this.#nameLength;
    // A single label can be a short name for one client and an external name for another.
    if (length > 1 && length === (this.#name[0] ?? 0) + 2) return 0;
    const entry = this.#find(this.#hashQuestion(nameHash, input, end, flags), 0, length + KEY_TAIL_BYTES);
    if (entry === 0) return 0;
    const words = this.#words;
    const age = Math.max(0, Atomics.load(words, CONTROL.seconds) - (words[entry + 1] ?? 0));
    const lifetimeAndHits = words[entry + 2] ?? 0;
    if (age >= (lifetimeAndHits & LIFETIME_MASK)) return 0;
    const fields = (entry + ENTRY_WORDS) * 4 + length + KEY_TAIL_BYTES;
    const bytes = this.#bytes;
    const size = u16(bytes, fields + ANSWER.body);
    const question = end + 4 - at;
    const limit = this.#maxReplyBytes();
    if (question + size > limit) return 0;
    if (lifetimeAndHits >>> LIFETIME_BITS < MAX_HITS) words[entry + 2] = lifetimeAndHits + (1 << LIFETIME_BITS);
    const ttls = u16(bytes, fields + ANSWER.ttls);
    for (let index = 0; index < question; index++) output[out + index] = input[at + index] ?? 0;
    const adFlag = (flags & FLAG.AD) !== 0 || (this.#ednsUdpSize !== 0 && this.#dnssecOk !== 0) ? FLAG.AD : 0;
    const cachedFlags = u16(bytes, fields + ANSWER.flags) & (0xffff - FLAG.AD + adFlag);
    put16(output, out + 2, cachedFlags | (flags & (FLAG.RD | FLAG.CD)));
    put16(output, out + 4, 1);
    put16(output, out + 6, u16(bytes, fields + ANSWER.answers));
    put16(output, out + 8, u16(bytes, fields + ANSWER.authority));
    put16(output, out + 10, u16(bytes, fields + ANSWER.additional) + (this.#ednsUdpSize === 0 ? 0 : 1));
    const body = out + question;
    this.#copy(fields + ANSWER.bytes + 2 * ttls, size, output, body);
    if (age > 0) this.#ageTtls(fields + ANSWER.bytes, ttls, age, output, body);
    return this.#appendOpt(output, out, question + size);
  }

  /** Appends the type and flags to the key and extends the hash. */
  #hashQuestion(nameHash: number, input: Uint8Array, end: number, flags: number): number {
    const dnssecOk = this.#ednsUdpSize !== 0 && this.#dnssecOk !== 0;
    const name = this.#name;
    const at = this.#nameLength;
    name[at] = input[end] ?? 0;
    name[at + 1] = input[end + 1] ?? 0;
    name[at + 2] = packQuestionFlags(dnssecOk, (flags & FLAG.CD) !== 0);
    let hash = nameHash;
    for (let index = at; index < at + KEY_TAIL_BYTES; index++) hash = Math.imul(hash ^ (name[index] ?? 0), FNV_PRIME);
    return hash;
  }

  #ageTtls(offsets: number, count: number, age: number, output: Uint8Array, body: number): void {
    for (let index = 0; index < count; index++) {
      const at = body + u16(this.#bytes, offsets + 2 * index);
      const ttl = u16(output, at) * 65_536 + u16(output, at + 2);
      const remainingTtl = ttl > age ? ttl - age : 0;
      put16(output, at, remainingTtl >>> 16);
      put16(output, at + 2, remainingTtl & 0xffff);
    }
  }

  /** Copies the lowercased name to `#name` and returns its hash. Sets `#nameEnd` to 0 if the name is invalid. */
  #readName(input: Uint8Array, start: number, end: number): number {
    const name = this.#name;
    this.#nameEnd = 0;
    let hash = FNV_OFFSET_BASIS;
    let offset = start;
    for (;;) {
      const size = input[offset] ?? 0;
      const next = offset + size + 1;
      if (size > 63 || next - start > 254 + (size === 0 ? 1 : 0) || next + 4 > end) return 0;
      for (let index = offset; index < next; index++) {
        const byte = LOWER[input[index] ?? 0] ?? 0;
        name[index - start] = byte;
        hash = Math.imul(hash ^ byte, FNV_PRIME);
      }
      offset = next;
      if (size === 0) break;
    }
    this.#nameEnd = offset;
    this.#nameLength = offset - start;
    return hash;
  }

  /** Parses the OPT record, if any (RFC 6891 section 6.1.2). Accepts only version 0 without options. */
  #readOpt(input: Uint8Array, offset: number, end: number, additional: number): boolean {
    this.#ednsUdpSize = 0;
    if (additional === 0) return offset === end;
    if (additional !== 1 || end - offset !== OPT_BYTES) return false;
    if (input[offset] !== 0 || u16(input, offset + 1) !== TYPE.OPT || u16(input, offset + 9) !== 0) return false;
    if (input[offset + 6] !== 0) return false;
    this.#ednsUdpSize = Math.max(u16(input, offset + 3), PLAIN_UDP_BYTES);
    this.#dnssecOk = (input[offset + 7] ?? 0) & 0x80;
    return true;
  }

  /** Looks up the part of the name that begins at `start`, followed by a tail. */
  #findWithTail(start: number, tail: number, tailBytes: number): number {
    const end = this.#nameLength + tailBytes;
    putKeyTail(this.#name, this.#nameLength, tail, tailBytes);
    let hash = FNV_OFFSET_BASIS;
    for (let index = start; index < end; index++) hash = Math.imul(hash ^ (this.#name[index] ?? 0), FNV_PRIME);
    return this.#find(hash, start, end - start);
  }

  /** Returns the entry whose key is in `#name` at `start`, or 0. */
  #find(hash: number, start: number, keyBytes: number): number {
    const words = this.#words;
    const slots = Atomics.load(words, CONTROL.slots);
    const first = (slots >>> 5) * REGION_WORDS;
    const mask = (1 << (slots & 31)) - 1;
    for (let slot = hash & mask; ; slot = (slot + 1) & mask) {
      const entry = Atomics.load(words, first + slot * 2 + 1);
      if (entry === EMPTY) return 0;
      if (entry !== REMOVED && words[first + slot * 2] === hash && this.#matchesKey(entry, start, keyBytes))
        return entry;
    }
  }

  #matchesKey(entry: number, start: number, keyBytes: number): boolean {
    if (((this.#words[entry] ?? 0) & 0xffff) !== keyBytes) return false;
    const bytes = this.#bytes;
    const name = this.#name;
    const from = (entry + ENTRY_WORDS) * 4;
    for (let index = 0; index < keyBytes; index++) if (bytes[from + index] !== name[start + index]) return false;
    return true;
  }

  /** Rotates the selected records by the query ID and copies them to the reply. `answers` is the number to copy. */
  #copyRotated(answers: number, id: number, output: Uint8Array, to: number): void {
    const size = this.#recordBytes;
    const rotation = id % this.#recordCount;
    const first = Math.min(answers, this.#recordCount - rotation);
    this.#copy(this.#recordsOffset + rotation * size, first * size, output, to);
    this.#copy(this.#recordsOffset, (answers - first) * size, output, to + first * size);
  }

  #copy(from: number, length: number, output: Uint8Array, to: number): void {
    const bytes = this.#bytes;
    for (let index = 0; index < length; index++) output[to + index] = bytes[from + index] ?? 0;
  }

  /** Returns the maximum reply size, excluding the OPT record. */
  #maxReplyBytes(): number {
    return this.#ednsUdpSize === 0 ? PLAIN_UDP_BYTES : Math.min(this.#ednsUdpSize, EDNS_UDP_BYTES) - OPT_BYTES;
  }

  /** Appends an OPT record if the query had one. Returns the total length. */
  #appendOpt(output: Uint8Array, out: number, length: number): number {
    if (this.#ednsUdpSize === 0) return length;
    const at = out + length;
    output[at] = 0;
    put16(output, at + 1, TYPE.OPT);
    put16(output, at + 3, EDNS_UDP_BYTES);
    output[at + 5] = 0;
    output[at + 6] = 0;
    output[at + 7] = this.#dnssecOk;
    output[at + 8] = 0;
    put16(output, at + 9, 0);
    return length + OPT_BYTES;
  }
}

/** Adds `distance` to the compression pointer that ends the name at `start`, if any. Returns the end of the name. */
function shiftPointer(message: Uint8Array, start: number, distance: number): number {
  for (let at = start; ; at += (message[at] ?? 0) + 1) {
    const size = message[at] ?? 0;
    if (size === 0) return at + 1;
    if (size < 0xc0) continue;
    put16(message, at, u16(message, at) + distance);
    return at + 2;
  }
}

function u16(bytes: Uint8Array, offset: number): number {
  return ((bytes[offset] ?? 0) << 8) | (bytes[offset + 1] ?? 0);
}

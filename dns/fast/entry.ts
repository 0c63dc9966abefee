import { CLASS, RCODE, TYPE } from "../codes.ts";
import { HEADER_BYTES } from "../message.ts";
import { encodeName, isUnder, type Name, writeName } from "../name.ts";
import { type AddressData, type DnsRecord, writeAddress } from "../record.ts";
import { encodeReply } from "../reply.ts";
import { buildNegativeSoa, type Zone } from "../zone.ts";
import type { NameData } from "../zones.ts";
import { A_BYTES, AAAA_BYTES, ENTRY_WORDS, MAX_KEY_BYTES, OTHER_TYPES, put16, putKeyTail } from "./layout.ts";

/** The table entry for a local name, before encoding. */
export interface LocalEntry {
  /** The first `keyBytes` bytes hold the key. The next entry reuses this buffer. */
  readonly key: Uint8Array;
  readonly keyBytes: number;
  readonly a: readonly DnsRecord[];
  readonly aaaa: readonly DnsRecord[];
  /** Offset of the SOA record for negative responses. */
  readonly soa: number;
  readonly otherTypes: boolean;
}

/** Returns the encoded size in bytes. */
export function sizeOfEntry({ keyBytes, a, aaaa }: LocalEntry): number {
  return ENTRY_WORDS * 4 + keyBytes + a.length * A_BYTES + aaaa.length * AAAA_BYTES;
}

/** Writes an entry at a word offset. Avoids allocation because a million entries may be written in a row. */
export function writeEntry(
  { key, keyBytes, a, aaaa, soa, otherTypes }: LocalEntry,
  words: Int32Array,
  bytes: Uint8Array,
  offset: number,
): void {
  words[offset] = keyBytes | (otherTypes ? OTHER_TYPES : 0);
  words[offset + 1] = a.length | (aaaa.length << 16);
  words[offset + 2] = soa;
  let at = (offset + ENTRY_WORDS) * 4;
  for (let index = 0; index < keyBytes; index++) bytes[at++] = key[index] ?? 0;
  for (const record of a) at = writeAddressRecord(record, bytes, at);
  for (const record of aaaa) at = writeAddressRecord(record, bytes, at);
}

function writeAddressRecord({ ttl, data }: DnsRecord, bytes: Uint8Array, at: number): number {
  const { type } = data as AddressData;
  const length = type === "A" ? 4 : 16;
  put16(bytes, at, 0xc000 | HEADER_BYTES);
  put16(bytes, at + 2, TYPE[type]);
  put16(bytes, at + 4, CLASS.IN);
  put16(bytes, at + 6, ttl >>> 16);
  put16(bytes, at + 8, ttl & 0xffff);
  put16(bytes, at + 10, length);
  writeAddress(data as AddressData, bytes, at + 12);
  return at + 12 + length;
}

/** Builds table entries from zone data. */
export class EntryBuilder {
  readonly #key = new Uint8Array(MAX_KEY_BYTES);
  /** Offsets of encoded SOA records, by zone and query name length. */
  readonly #soas = new WeakMap<Zone, Map<number, number>>();
  readonly #storeSoa: (soa: Uint8Array) => number | undefined;

  /** `share` stores an SOA record in the table and returns its offset, or undefined if the table is full. */
  constructor(share: (soa: Uint8Array) => number | undefined) {
    this.#storeSoa = share;
  }

  /** Encodes a name and an optional tail into a reused buffer. `keyBytes` is 0 if the name is invalid. */
  keyOf(name: Name, tail = 0, tailBytes = 0): Pick<LocalEntry, "key" | "keyBytes"> {
    const nameBytes = writeName(name, this.#key);
    putKeyTail(this.#key, nameBytes, tail, tailBytes);
    return { key: this.#key, keyBytes: nameBytes === 0 ? 0 : nameBytes + tailBytes };
  }

  /** Builds the entry for a valid name. Returns undefined if only the main thread can serve it. */
  entryOf(name: Name, { zone, sets }: NameData): LocalEntry | undefined {
    const recordsOf = (type: number): readonly DnsRecord[] =>
      sets.find((set) => set.type === type)?.records ?? NO_RECORDS;
    const [a, aaaa] = [recordsOf(TYPE.A), recordsOf(TYPE.AAAA)];
    if (a.length > 0xffff || aaaa.length > 0xffff || recordsOf(TYPE.CNAME).length > 0) return undefined;
    const otherTypes = sets.some(({ type }) => type !== TYPE.A && type !== TYPE.AAAA);
    const { key, keyBytes } = this.keyOf(name);
    const soa = this.#internSoa(name, keyBytes, zone);
    return soa === undefined ? undefined : { key, keyBytes, a, aaaa, soa, otherTypes };
  }

  /**
   * Returns the offset of the encoded SOA record. The record's compression pointers refer to the query name, so they
   * usually depend only on the length of that name. Names of equal length in a zone therefore share one record. The
   * exception is a record that points to labels below the zone apex.
   */
  #internSoa(name: Name, keyBytes: number, zone: Zone): number | undefined {
    const child = truncateToZoneChild(name, zone.name);
    const { mname, rname } = zone.soa;
    if (child === undefined || isUnder(mname, child) || isUnder(rname, child))
      return this.#storeSoa(encodeSoa(name, zone));
    const byLength = this.#soas.getOrInsertComputed(zone, () => new Map());
    const cachedOffset = byLength.get(keyBytes);
    if (cachedOffset !== undefined) return cachedOffset;
    const soaOffset = this.#storeSoa(encodeSoa(name, zone));
    if (soaOffset !== undefined) byLength.set(keyBytes, soaOffset);
    return soaOffset;
  }
}

const NO_RECORDS: readonly DnsRecord[] = [];

/** Truncates a name to one label below the zone apex. Returns undefined for the apex. */
export function truncateToZoneChild(name: Name, zone: Name): Name | undefined {
  if (name === zone) return undefined;
  const above = zone === "" ? name.length : name.length - zone.length - 1;
  return name.slice(name.lastIndexOf(".", above - 1) + 1);
}

/** Encodes the SOA record with compression pointers into a question for `name`. */
function encodeSoa(name: Name, zone: Zone): Uint8Array {
  const question = new Uint8Array([...(encodeName(name) ?? []), 0, TYPE.A, 0, CLASS.IN]);
  const query = { id: 0, flags: 0, name, type: TYPE.A, question, edns: undefined };
  const authority = [buildNegativeSoa(zone)];
  const reply = { rcode: RCODE.NOERROR, authoritative: true, answers: [], authority, additional: [] };
  return encodeReply(query, reply, { limit: 1024, recursion: false }).slice(HEADER_BYTES + question.length);
}

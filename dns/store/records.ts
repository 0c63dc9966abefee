import { formatIp, ipFromBytes } from "../../lib/address.ts";
import { TYPE } from "../codes.ts";
import type { Name } from "../name.ts";
import { type DnsRecord, type RecordData, recordType, writeAddress } from "../record.ts";
import type { Arena } from "./arena.ts";
import type { NameTree } from "./name-tree.ts";

/**
 * Word offsets in a record. `typeAndRefCount` holds the type in its low byte and the reference count in the remaining
 * bits.
 */
const FIELD = { owner: 0, ttl: 1, typeAndRefCount: 2, data: 3 } as const;
const ONE_REFERENCE = 0x100;

/**
 * The data layout of a record type. The data consists of integers followed by name tree nodes. `numbers` and `names`
 * are their counts.
 */
interface Layout {
  readonly type: RecordData["type"];
  readonly numbers: number;
  readonly names: number;
}

const LAYOUTS: ReadonlyMap<number, Layout> = new Map(
  (
    [
      { type: "A", numbers: 1, names: 0 },
      { type: "AAAA", numbers: 4, names: 0 },
      { type: "SRV", numbers: 2, names: 1 },
      { type: "SOA", numbers: 5, names: 2 },
      { type: "CNAME", numbers: 0, names: 1 },
      { type: "NS", numbers: 0, names: 1 },
      { type: "PTR", numbers: 0, names: 1 },
    ] as const
  ).map((layout) => [TYPE[layout.type], layout]),
);

const ADDRESS = Buffer.alloc(16);

/** Records identified by arena address. Each record holds references to the name tree nodes that it uses. */
export class Records {
  readonly #arena: Arena;
  readonly #tree: NameTree;

  constructor(arena: Arena, tree: NameTree) {
    this.#arena = arena;
    this.#tree = tree;
  }

  /** Stores a valid record with a reference count of 1. */
  store({ name, ttl, data }: DnsRecord): number {
    const arena = this.#arena;
    const words = this.#encodeData(data);
    const record = arena.allocate(FIELD.data + words.length);
    arena.set(record + FIELD.owner, this.#tree.intern(name));
    arena.set(record + FIELD.ttl, ttl);
    arena.set(record + FIELD.typeAndRefCount, ONE_REFERENCE | recordType(data));
    for (let index = 0; index < words.length; index++) arena.set(record + FIELD.data + index, words[index] ?? 0);
    return record;
  }

  /** Adjusts the reference count and returns the new value. */
  addHolders(record: number, count: number): number {
    return Math.floor(this.#arena.add(record + FIELD.typeAndRefCount, count * ONE_REFERENCE) / ONE_REFERENCE);
  }

  free(record: number): void {
    const { numbers, names } = this.#layoutOf(record);
    for (let index = numbers; index < numbers + names; index++) this.#tree.release(this.#readWord(record, index));
    this.#tree.release(this.ownerOf(record));
    this.#arena.free(record, FIELD.data + numbers + names);
  }

  /** Returns the node of the owner name. */
  ownerOf(record: number): number {
    return this.#arena.get(record + FIELD.owner);
  }

  /** Decodes a record. The caller passes the owner name to avoid decoding it again. */
  read(record: number, name: Name): DnsRecord {
    return { name, ttl: this.#arena.get(record + FIELD.ttl) >>> 0, data: this.#decodeData(record) };
  }

  /**
   * Orders records by type, then by data: addresses by octet, SRV records by priority, weight, port and target, and
   * others by name. The TTL is ignored.
   */
  compare(a: number, b: number): number {
    const byType = this.typeOf(a) - this.typeOf(b);
    if (byType !== 0) return byType;
    const { numbers, names } = this.#layoutOf(a);
    for (let index = 0; index < numbers + names; index++) {
      const difference = this.#readWord(a, index) - this.#readWord(b, index);
      if (difference === 0) continue;
      if (index < numbers) return difference;
      return this.#tree.compare(this.#readWord(a, index), this.#readWord(b, index));
    }
    return 0;
  }

  #encodeData(data: RecordData): number[] {
    const tree = this.#tree;
    switch (data.type) {
      case "A":
        writeAddress(data, ADDRESS, 0);
        return [ADDRESS.readInt32BE(0)];
      case "AAAA":
        writeAddress(data, ADDRESS, 0);
        return [0, 4, 8, 12].map((at) => ADDRESS.readInt32BE(at));
      case "SRV":
        return [(data.priority << 16) | data.weight, data.port, tree.intern(data.target)];
      case "SOA": {
        const { serial, refresh, retry, expire, minimum, mname, rname } = data;
        return [serial, refresh, retry, expire, minimum, tree.intern(mname), tree.intern(rname)];
      }
      default:
        return [tree.intern(data.target)];
    }
  }

  #decodeData(record: number): RecordData {
    const { type } = this.#layoutOf(record);
    const word = (index: number): number => this.#readWord(record, index);
    const first = word(0);
    switch (type) {
      case "A":
        return { type, address: formatIp({ family: 4, value: BigInt(first) }) };
      case "AAAA":
        for (let index = 0; index < 4; index++) ADDRESS.writeUInt32BE(word(index), 4 * index);
        return { type, address: formatIp(ipFromBytes(ADDRESS)) };
      case "SRV":
        return {
          type,
          priority: first >>> 16,
          weight: first & 0xffff,
          port: word(1),
          target: this.#readName(record, 2),
        };
      case "SOA": {
        const times = { refresh: word(1), retry: word(2), expire: word(3), minimum: word(4) };
        return { type, mname: this.#readName(record, 5), rname: this.#readName(record, 6), serial: first, ...times };
      }
      default:
        return { type, target: this.#readName(record, 0) };
    }
  }

  #readWord(record: number, index: number): number {
    return this.#arena.get(record + FIELD.data + index) >>> 0;
  }

  #readName(record: number, index: number): Name {
    return this.#tree.nameOf(this.#readWord(record, index));
  }

  typeOf(record: number): number {
    return this.#arena.get(record + FIELD.typeAndRefCount) % ONE_REFERENCE;
  }

  #layoutOf(record: number): Layout {
    const layout = LAYOUTS.get(this.typeOf(record));
    if (layout === undefined) throw new Error(`no DNS record at arena address ${record}`);
    return layout;
  }
}

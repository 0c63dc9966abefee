import type { BpfMap } from "../../kernel/bpf/map.ts";
import { PORT_AT, SLOT_KEY } from "./socket-layout.ts";

/** A snapshot of a BPF map. Hex keys are sliced from a single string, because tens of thousands may be needed. */
export class MapDump {
  readonly count: number;
  readonly keys: DataView;
  readonly values: DataView;
  readonly #keyDigits: string;
  readonly #valueDigits: string;
  readonly #keyWidth: number;
  readonly #valueWidth: number;
  #indexes: ReadonlyMap<string, number> | undefined;

  constructor(map: BpfMap) {
    const { keys, values, count } = map.dump();
    this.count = count;
    this.keys = new DataView(keys.buffer, keys.byteOffset, keys.byteLength);
    this.values = new DataView(values.buffer, values.byteOffset, values.byteLength);
    this.#keyDigits = keys.toHex();
    this.#valueDigits = values.toHex();
    this.#keyWidth = 2 * map.spec.keyBytes;
    this.#valueWidth = 2 * map.spec.valueBytes;
  }

  /** Returns an entry's key, or its first `bytes`, in hex. */
  name(index: number, bytes = this.#keyWidth / 2): string {
    const start = index * this.#keyWidth;
    return this.#keyDigits.slice(start, start + 2 * bytes);
  }

  /** Returns an entry's value, or its first `bytes`, in hex. */
  valueDigits(index: number, bytes = this.#valueWidth / 2): string {
    const start = index * this.#valueWidth;
    return this.#valueDigits.slice(start, start + 2 * bytes);
  }

  /** Returns the index of the entry with this hex key. */
  indexOf(name: string): number | undefined {
    this.#indexes ??= new Map(Array.from({ length: this.count }, (_, index) => [this.name(index), index]));
    return this.#indexes.get(name);
  }

  /** Returns all keys in hex. */
  names(): string[] {
    return Array.from({ length: this.count }, (_, index) => this.name(index));
  }
}

/** Returns the hex `members` key for a service and the backend in a slot. */
export function buildMemberKey(service: string, slots: MapDump, index: number): string {
  return service + slots.valueDigits(index, PORT_AT + 2) + service.slice(2 * (PORT_AT + 2));
}

/** Indexes the dump by version, then by slot number. */
export function indexSlots(slots: MapDump): ReadonlyMap<bigint, ReadonlyMap<number, number>> {
  const indexesByVersion = new Map<bigint, Map<number, number>>();
  for (let index = 0; index < slots.count; index++) {
    const offset = index * SLOT_KEY.bytes;
    const version = slots.keys.getBigUint64(offset + SLOT_KEY.version, true);
    const versionIndexes = indexesByVersion.getOrInsertComputed(version, () => new Map());
    versionIndexes.set(slots.keys.getUint32(offset + SLOT_KEY.index, true), index);
  }
  return indexesByVersion;
}

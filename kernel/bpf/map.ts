import { fromCString } from "../../lib/formats/bytes.ts";
import { bufferAddress, trySystemCall } from "../system/ffi.ts";
import {
  BPF_NAME_MAX,
  bpf,
  bpfError,
  encodeBpfAttribute,
  openPinnedBpf,
  pinBpf,
  readBpfInfo,
  tryBpf,
} from "./syscall.ts";

/** Map types (linux/bpf.h, enum bpf_map_type). A full `lru-hash` evicts old elements automatically. */
const TYPE = { hash: 1, array: 2, "per-cpu-array": 6, "lru-hash": 9, ring: 27 } as const;
/** Allocates elements on demand. Of the types above, only `hash` supports this flag. */
const BPF_F_NO_PREALLOC = 1;
const BPF_F_RDONLY_PROG = 128;
const MAP_INFO_BYTES = 40;

const ENOENT = 2;
const EPERM = 1;
const E2BIG = 7;
const ENOSPC = 28;
const RLIMIT_MEMLOCK = 8;

/** Initial batch size of a dump. The batch size grows if a hash bucket does not fit. */
const DUMP_ELEMENTS = 4096;

export interface MapSpec {
  /** At most 15 letters, digits, `_` and `.`. */
  readonly name: string;
  readonly type: keyof typeof TYPE;
  readonly keyBytes: number;
  readonly valueBytes: number;
  /** Maximum number of elements, or the size of a ring in bytes. Only programs may access a `per-cpu-array`. */
  readonly capacity: number;
  /** Programs cannot write to the map. After {@link BpfMap.freeze}, the verifier treats its contents as constants. */
  readonly isConstant?: boolean;
}

/** Packed arrays of `count` keys and values. */
export interface MapElements {
  readonly keys: Uint8Array;
  readonly values: Uint8Array;
  readonly count: number;
}

/** An eBPF map (bpf(2)). Owns a file descriptor until {@link close} is called. */
export class BpfMap {
  readonly #key: Uint8Array;
  readonly #value: Uint8Array;
  /** The bpf_attr for single-element calls. It is built once, because the key and value buffers never move. */
  readonly #attribute: Uint8Array;
  /** The bpf_attr for deletions, which must not have a value pointer. */
  readonly #deleteAttribute: Uint8Array;

  private constructor(
    readonly descriptor: number,
    readonly spec: MapSpec,
  ) {
    // Allocate explicit ArrayBuffers. Otherwise the runtime moves a small array when its buffer is first accessed.
    this.#key = new Uint8Array(new ArrayBuffer(spec.keyBytes));
    this.#value = new Uint8Array(new ArrayBuffer(spec.valueBytes));
    const [key, value] = spec.type === "ring" ? [0, 0] : [bufferAddress(this.#key), bufferAddress(this.#value)];
    this.#attribute = encodeBpfAttribute({ u32: { 0: descriptor }, u64: { 8: key, 16: value } });
    this.#deleteAttribute = encodeBpfAttribute({ u32: { 0: descriptor }, u64: { 8: key } });
  }

  /**
   * Creates an empty map. Before Linux 5.11, maps count against RLIMIT_MEMLOCK, so this method raises that limit if
   * needed.
   */
  static create(spec: MapSpec): BpfMap {
    const attribute = encodeBpfAttribute({
      u32: {
        0: TYPE[spec.type],
        4: spec.keyBytes,
        8: spec.valueBytes,
        12: spec.capacity,
        16: mapFlags(spec),
      },
      name: [28, spec.name],
    });
    let result = tryBpf("mapCreate", attribute);
    if (result === -EPERM && liftMemoryLimit()) result = tryBpf("mapCreate", attribute);
    if (result < 0) throw bpfError(-result, { tried: `create BPF map ${spec.name}` });
    return new BpfMap(result, spec);
  }

  /** Opens the map pinned at `path`. Returns undefined if the map is missing or does not match `spec`. */
  static pinned(path: string, spec: MapSpec): BpfMap | undefined {
    const descriptor = openPinnedBpf(path);
    return descriptor === undefined ? undefined : BpfMap.#adopt(descriptor, spec);
  }

  /** Opens the map with this ID. Returns undefined if the map is missing or does not match `spec`. */
  static byId(id: number, spec: MapSpec): BpfMap | undefined {
    const result = tryBpf("mapById", encodeBpfAttribute({ u32: { 0: id } }));
    if (result === -ENOENT) return undefined;
    if (result < 0) throw bpfError(-result, { tried: `open BPF map ${id}` });
    return BpfMap.#adopt(result, spec);
  }

  static #adopt(descriptor: number, spec: MapSpec): BpfMap | undefined {
    if (matchesSpec(descriptor, spec)) return new BpfMap(descriptor, spec);
    trySystemCall("close", descriptor);
    return undefined;
  }

  /** The kernel's map ID, which is unique while the map exists. */
  get id(): number {
    return readBpfInfo(this.descriptor, MAP_INFO_BYTES).getUint32(4, true);
  }

  pin(path: string): void {
    pinBpf(this.descriptor, path);
  }

  /** Forbids further changes by system calls. */
  freeze(): void {
    bpf(`freeze BPF map ${this.spec.name}`, "mapFreeze", encodeBpfAttribute({ u32: { 0: this.descriptor } }));
  }

  /** Returns a copy of the value, or undefined if the key does not exist. */
  get(key: Uint8Array): Uint8Array | undefined {
    this.#key.set(key);
    const result = tryBpf("mapLookup", this.#attribute);
    if (result === -ENOENT) return undefined;
    if (result < 0) throw bpfError(-result, { tried: `look up a key in BPF map ${this.spec.name}` });
    return this.#value.slice();
  }

  /** Adds or replaces an element atomically. Throws a NetError with errno E2BIG if the map is full. */
  set(key: Uint8Array, value: Uint8Array): void {
    this.#key.set(key);
    this.#value.set(value);
    const result = tryBpf("mapUpdate", this.#attribute);
    if (result < 0) throw this.#updateError(-result);
  }

  /** Returns false if the key does not exist. */
  delete(key: Uint8Array): boolean {
    this.#key.set(key);
    const result = tryBpf("mapDelete", this.#deleteAttribute);
    if (result < 0 && result !== -ENOENT) throw bpfError(-result, { tried: `delete from BPF map ${this.spec.name}` });
    return result >= 0;
  }

  /** Adds or replaces elements in order. Reports each rejected element to `onError` and continues. */
  setMany({ keys, values, count }: MapElements, onError: (index: number, error: Error) => void): void {
    const { keyBytes, valueBytes } = this.spec;
    for (let start = 0; start < count;) {
      const attribute = this.#buildBatchAttribute(
        keys.subarray(start * keyBytes),
        count - start,
        values.subarray(start * valueBytes),
      );
      const result = tryBpf("mapUpdateBatch", attribute);
      if (result >= 0) return;
      start += readBatchCount(attribute);
      onError(start++, this.#updateError(-result));
    }
  }

  /** Deletes elements, ignoring missing keys. */
  deleteMany(keys: Uint8Array, count: number): void {
    for (let start = 0; start < count;) {
      const attribute = this.#buildBatchAttribute(keys.subarray(start * this.spec.keyBytes), count - start);
      const result = tryBpf("mapDeleteBatch", attribute);
      if (result >= 0) return;
      if (result !== -ENOENT) throw bpfError(-result, { tried: `delete from BPF map ${this.spec.name}` });
      start += readBatchCount(attribute) + 1;
    }
  }

  /** Returns each element once. Elements added or deleted during the dump may or may not be included. */
  dump(): MapElements {
    const { keyBytes, valueBytes, capacity } = this.spec;
    const parts: MapElements[] = [];
    let size = Math.min(DUMP_ELEMENTS, capacity);
    let position: Uint8Array | undefined;
    for (;;) {
      const keys = new Uint8Array(size * keyBytes);
      const values = new Uint8Array(size * valueBytes);
      const next = new Uint8Array(Math.max(8, keyBytes));
      const attribute = this.#buildBatchAttribute(keys, size, values, position, next);
      const result = tryBpf("mapLookupBatch", attribute);
      if (result === -ENOSPC) {
        size *= 2;
        continue;
      }
      if (result < 0 && result !== -ENOENT) throw bpfError(-result, { tried: `read BPF map ${this.spec.name}` });
      parts.push({ keys, values, count: readBatchCount(attribute) });
      if (result === -ENOENT) return concatElements(parts, keyBytes, valueBytes);
      position = next;
    }
  }

  close(): void {
    trySystemCall("close", this.descriptor);
  }

  #buildBatchAttribute(
    keys: Uint8Array,
    count: number,
    values?: Uint8Array,
    position?: Uint8Array,
    next?: Uint8Array,
  ): Uint8Array {
    const pointerTo = (bytes: Uint8Array | undefined): number => (bytes === undefined ? 0 : bufferAddress(bytes));
    return encodeBpfAttribute({
      u64: { 0: pointerTo(position), 8: pointerTo(next), 16: pointerTo(keys), 24: pointerTo(values) },
      u32: { 32: count, 36: this.descriptor },
    });
  }

  #updateError(errno: number): Error {
    const tried = `write to BPF map ${this.spec.name}`;
    if (errno !== E2BIG) return bpfError(errno, { tried });
    return bpfError(errno, { tried, reason: `the map is full (${this.spec.capacity} elements)` });
  }
}

/** Returns the number of elements that a batch operation processed. */
function readBatchCount(attribute: Uint8Array): number {
  return new DataView(attribute.buffer).getUint32(32, true);
}

function mapFlags({ type, isConstant }: MapSpec): number {
  return (type === "hash" ? BPF_F_NO_PREALLOC : 0) | (isConstant ? BPF_F_RDONLY_PROG : 0);
}

/** struct bpf_map_info: type, id, key_size, value_size, max_entries, map_flags, name. */
function matchesSpec(descriptor: number, spec: MapSpec): boolean {
  const info = readBpfInfo(descriptor, MAP_INFO_BYTES);
  const name = fromCString(new Uint8Array(info.buffer, 24, BPF_NAME_MAX + 1));
  const numbers = [0, 8, 12, 16, 20].map((offset) => info.getUint32(offset, true));
  const expected = [TYPE[spec.type], spec.keyBytes, spec.valueBytes, spec.capacity, mapFlags(spec)];
  return name === spec.name && expected.every((value, index) => value === numbers[index]);
}

function concatElements(parts: readonly MapElements[], keyBytes: number, valueBytes: number): MapElements {
  const count = parts.reduce((sum, part) => sum + part.count, 0);
  const keys = new Uint8Array(count * keyBytes);
  const values = new Uint8Array(count * valueBytes);
  let done = 0;
  for (const part of parts) {
    keys.set(part.keys.subarray(0, part.count * keyBytes), done * keyBytes);
    values.set(part.values.subarray(0, part.count * valueBytes), done * valueBytes);
    done += part.count;
  }
  return { keys, values, count };
}

/** Removes the process's locked memory limit. Returns false if that is not permitted. */
function liftMemoryLimit(): boolean {
  const unlimited = new Uint8Array(16).fill(0xff);
  return trySystemCall("prlimit64", 0, RLIMIT_MEMLOCK, unlimited, null) >= 0;
}

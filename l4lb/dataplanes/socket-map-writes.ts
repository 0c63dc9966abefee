import type { BpfMap } from "../../kernel/bpf/map.ts";
import type { Backend, ServiceKey } from "../service.ts";
import { MAPS, type MapName, writeEndpoint, writePair, writeSlotKey } from "./socket-layout.ts";
import type { SocketMaps } from "./socket-resources.ts";

/** Writes a key or value at the given offset. */
export type FieldWriter = (view: DataView, offset: number) => void;

/** Batches writes into one system call per map. */
export class MapWrites {
  readonly #pending = new Map<MapName, Pending>();

  /** Errors are stored in `outcome` at the index of the failed change. */
  constructor(
    private readonly maps: SocketMaps,
    private readonly outcome: (Error | undefined)[],
  ) {}

  set(map: MapName, change: number, key: FieldWriter, value: FieldWriter): void {
    const { keys, values, changes } = this.#getPending(map);
    keys.add(key);
    values.add(value);
    changes.push(change);
  }

  delete(map: MapName, key: FieldWriter): void {
    this.#getPending(map).deletions.add(key);
  }

  /** Applies the pending writes. In each map, updates precede deletions. */
  flush(): void {
    for (const [name, pending] of this.#pending) this.#flushOne(this.maps[name], pending);
    this.#pending.clear();
  }

  #flushOne(map: BpfMap, { keys, values, changes, deletions }: Pending): void {
    if (keys.count > 0) {
      map.setMany({ keys: keys.bytes, values: values.bytes, count: keys.count }, (index, error) => {
        const change = changes[index];
        if (change !== undefined) this.outcome[change] ??= error;
      });
    }
    if (deletions.count > 0) map.deleteMany(deletions.bytes, deletions.count);
  }

  #getPending(map: MapName): Pending {
    let pending = this.#pending.get(map);
    if (pending === undefined) {
      const { keyBytes, valueBytes } = MAPS[map];
      pending = {
        keys: new RecordBuffer(keyBytes),
        values: new RecordBuffer(valueBytes),
        changes: [],
        deletions: new RecordBuffer(keyBytes),
      };
      this.#pending.set(map, pending);
    }
    return pending;
  }
}

interface Pending {
  readonly keys: RecordBuffer;
  readonly values: RecordBuffer;
  /** The change that each element belongs to. */
  readonly changes: number[];
  readonly deletions: RecordBuffer;
}

/** A growable buffer of fixed-size records. */
class RecordBuffer {
  count = 0;
  #view: DataView<ArrayBuffer>;

  constructor(private readonly size: number) {
    this.#view = new DataView(new ArrayBuffer(size * 4));
  }

  get bytes(): Uint8Array {
    return new Uint8Array(this.#view.buffer, 0, this.count * this.size);
  }

  add(write: FieldWriter): void {
    const offset = this.count++ * this.size;
    if (offset === this.#view.byteLength) this.#view = new DataView(this.#view.buffer.transfer(offset * 2));
    write(this.#view, offset);
  }
}

export function endpointWriter(key: ServiceKey): FieldWriter {
  return (view, offset) => writeEndpoint(view, offset, key.protocol, key);
}

export function pairWriter(key: ServiceKey, backend: Backend): FieldWriter {
  return (view, offset) => writePair(view, offset, key, backend);
}

export function slotKeyWriter(version: bigint, number: number): FieldWriter {
  return (view, offset) => writeSlotKey(view, offset, version, number);
}

export function versionWriter(version: bigint): FieldWriter {
  return (view, offset) => view.setBigUint64(offset, version, true);
}

export function u32Writer(number: number): FieldWriter {
  return (view, offset) => view.setUint32(offset, number, true);
}

export function bindWriter<T>(write: (view: DataView, offset: number, value: T) => void, value: T): FieldWriter {
  return (view, offset) => write(view, offset, value);
}

import type { BpfMap } from "../../kernel/bpf/map.ts";
import type { Backend, ServiceKey } from "../service.ts";
import { MAPS, type MapName, writeEndpoint, writePair, writeSlotKey } from "./socket-layout.ts";
import type { SocketMaps } from "./socket-resources.ts";

/** Writes a key or value at the given offset. */
export type WriteKey = (view: DataView, offset: number) => void;

/** Batches writes into one system call per map. */
export class MapWrites {
  readonly #pending = new Map<MapName, Pending>();

  /** Errors are stored in `outcome` at the index of the failed change. */
  constructor(
    private readonly maps: SocketMaps,
    private readonly outcome: (Error | undefined)[],
  ) {}

  set(map: MapName, change: number, key: WriteKey, value: WriteKey): void {
    const { keys, values, changes } = this.#of(map);
    keys.add(key);
    values.add(value);
    changes.push(change);
  }

  delete(map: MapName, key: WriteKey): void {
    this.#of(map).deletions.add(key);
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

  #of(map: MapName): Pending {
    let pending = this.#pending.get(map);
    if (pending === undefined) {
      const { keyBytes, valueBytes } = MAPS[map];
      pending = { keys: new Rows(keyBytes), values: new Rows(valueBytes), changes: [], deletions: new Rows(keyBytes) };
      this.#pending.set(map, pending);
    }
    return pending;
  }
}

interface Pending {
  readonly keys: Rows;
  readonly values: Rows;
  /** The change that each element belongs to. */
  readonly changes: number[];
  readonly deletions: Rows;
}

/** A growable buffer of fixed-size records. */
class Rows {
  count = 0;
  #view: DataView<ArrayBuffer>;

  constructor(private readonly size: number) {
    this.#view = new DataView(new ArrayBuffer(size * 4));
  }

  get bytes(): Uint8Array {
    return new Uint8Array(this.#view.buffer, 0, this.count * this.size);
  }

  add(write: WriteKey): void {
    const offset = this.count++ * this.size;
    if (offset === this.#view.byteLength) this.#view = new DataView(this.#view.buffer.transfer(offset * 2));
    write(this.#view, offset);
  }
}

export function endpointOf(key: ServiceKey): WriteKey {
  return (view, offset) => writeEndpoint(view, offset, key.protocol, key);
}

export function pairOf(key: ServiceKey, backend: Backend): WriteKey {
  return (view, offset) => writePair(view, offset, key, backend);
}

export function slotOf(version: bigint, number: number): WriteKey {
  return (view, offset) => writeSlotKey(view, offset, version, number);
}

export function versionOf(version: bigint): WriteKey {
  return (view, offset) => view.setBigUint64(offset, version, true);
}

export function numberOf(number: number): WriteKey {
  return (view, offset) => view.setUint32(offset, number, true);
}

export function atOffset<T>(write: (view: DataView, offset: number, value: T) => void, value: T): WriteKey {
  return (view, offset) => write(view, offset, value);
}

import { firstAddress, nextAddress, poolHas, poolSize, type VipPool } from "./address.ts";

/**
 * Allocates addresses to unclaimed names by ordered linear probing. In sorted order, each name gets the first free
 * address at or after its hash. The result depends on the names and reserved addresses, but not on insertion order. An
 * update costs time proportional to the adjacent run of used addresses.
 */
export class ProbingAllocator {
  readonly #pool: VipPool;
  /** Reference counts of reserved addresses. */
  readonly #taken = new Map<bigint, number>();
  readonly #names = new Map<bigint, string>();
  readonly #addresses = new Map<string, bigint>();
  /** Names without an address because the pool is full. */
  readonly #waiting = new Set<string>();
  #changed = new Set<string>();

  constructor(pool: VipPool) {
    this.#pool = pool;
  }

  addressOf(name: string): bigint | undefined {
    return this.#addresses.get(name);
  }

  /** Returns the names whose address has changed or been removed since the last call. */
  settle(): ReadonlySet<string> {
    const changed = this.#changed;
    this.#changed = new Set();
    return changed;
  }

  add(name: string): void {
    if (!this.#addresses.has(name) && !this.#waiting.has(name)) this.#insert(name);
  }

  remove(name: string): void {
    this.#waiting.delete(name);
    const address = this.#addresses.get(name);
    if (address === undefined) return;
    this.#unplace(name, address);
    this.#close(address);
  }

  take(address: bigint): void {
    if (!this.#isInPool(address)) return;
    const times = this.#taken.get(address) ?? 0;
    this.#taken.set(address, times + 1);
    const name = this.#names.get(address);
    if (times > 0 || name === undefined) return;
    this.#unplace(name, address);
    this.#insert(name);
  }

  free(address: bigint): void {
    const times = this.#taken.get(address) ?? 0;
    if (times > 1) this.#taken.set(address, times - 1);
    else if (this.#taken.delete(address)) this.#close(address);
  }

  #insert(name: string): void {
    if (!this.#makeRoom(name)) {
      this.#waiting.add(name);
      return;
    }
    let carried = name;
    for (let address = this.#start(carried); ; address = this.#next(address)) {
      if (this.#taken.has(address)) continue;
      const occupant = this.#names.get(address);
      if (occupant !== undefined && occupant < carried) continue;
      if (occupant !== undefined) this.#unplace(occupant, address);
      this.#place(carried, address);
      if (occupant === undefined) return;
      carried = occupant;
    }
  }

  /** If the pool is full, evicts the name that sorts last. Returns false if `name` itself would sort last. */
  #makeRoom(name: string): boolean {
    if (this.#taken.size + this.#names.size < Number(poolSize(this.#pool))) return true;
    const last = [...this.#addresses].reduce((a, b) => (b[0] > a[0] ? b : a), ["", 0n]);
    if (name > last[0]) return false;
    this.#unplace(...last);
    this.#waiting.add(last[0]);
    this.#repack(last[1]);
    return true;
  }

  /** Handles a freed address: reinserts the names that probed past it, then admits one waiting name. */
  #close(gap: bigint): void {
    this.#repack(gap);
    const [first] = [...this.#waiting].sort();
    if (first === undefined) return;
    this.#waiting.delete(first);
    this.#insert(first);
  }

  /** Reinserts the names between a gap and the next free address. */
  #repack(gap: bigint): void {
    const behind: string[] = [];
    for (let address = this.#next(gap); address !== gap; address = this.#next(address)) {
      const name = this.#names.get(address);
      if (name === undefined && !this.#taken.has(address)) break;
      if (name === undefined) continue;
      this.#unplace(name, address);
      behind.push(name);
    }
    for (const name of behind) this.#insert(name);
  }

  #place(name: string, address: bigint): void {
    this.#names.set(address, name);
    this.#addresses.set(name, address);
    this.#changed.add(name);
  }

  #unplace(name: string, address: bigint): void {
    this.#names.delete(address);
    this.#addresses.delete(name);
    this.#changed.add(name);
  }

  #start(name: string): bigint {
    return firstAddress(name, this.#pool).value;
  }

  #next(address: bigint): bigint {
    return nextAddress({ family: this.#pool.min.family, value: address }, this.#pool).value;
  }

  #isInPool(value: bigint): boolean {
    return poolHas(this.#pool, { family: this.#pool.min.family, value });
  }
}

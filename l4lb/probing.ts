import type { VipPool } from "../cluster/networks/vip-pools.ts";
import { computePreferredAddress, nextAddress, poolHas, poolSize } from "./address.ts";

/**
 * Allocates addresses to unclaimed names by ordered linear probing. In sorted order, each name gets the first free
 * address at or after its hash. The result depends on the names and reserved addresses, but not on insertion order. The
 * cost of an update is proportional to the number of consecutive used addresses around the changed address.
 */
export class ProbingAllocator {
  readonly #pool: VipPool;
  /** Reference counts of reserved addresses. */
  readonly #reserved = new Map<bigint, number>();
  readonly #nameByAddress = new Map<bigint, string>();
  readonly #addressByName = new Map<string, bigint>();
  /** Names without an address because the pool is full. */
  readonly #waiting = new Set<string>();
  #changed = new Set<string>();

  constructor(pool: VipPool) {
    this.#pool = pool;
  }

  addressOf(name: string): bigint | undefined {
    return this.#addressByName.get(name);
  }

  /** Returns the names whose address has changed or been removed since the last call. */
  settle(): ReadonlySet<string> {
    const changed = this.#changed;
    this.#changed = new Set();
    return changed;
  }

  add(name: string): void {
    if (!this.#addressByName.has(name) && !this.#waiting.has(name)) this.#insert(name);
  }

  remove(name: string): void {
    this.#waiting.delete(name);
    const address = this.#addressByName.get(name);
    if (address === undefined) return;
    this.#unassign(name, address);
    this.#handleFreedAddress(address);
  }

  take(address: bigint): void {
    if (!this.#isInPool(address)) return;
    const referenceCount = this.#reserved.get(address) ?? 0;
    this.#reserved.set(address, referenceCount + 1);
    const name = this.#nameByAddress.get(address);
    if (referenceCount > 0 || name === undefined) return;
    this.#unassign(name, address);
    this.#insert(name);
  }

  free(address: bigint): void {
    const referenceCount = this.#reserved.get(address) ?? 0;
    if (referenceCount > 1) this.#reserved.set(address, referenceCount - 1);
    else if (this.#reserved.delete(address)) this.#handleFreedAddress(address);
  }

  #insert(name: string): void {
    if (!this.#makeRoom(name)) {
      this.#waiting.add(name);
      return;
    }
    let pendingName = name;
    for (let address = this.#preferredAddress(pendingName); ; address = this.#next(address)) {
      if (this.#reserved.has(address)) continue;
      const occupant = this.#nameByAddress.get(address);
      if (occupant !== undefined && occupant < pendingName) continue;
      if (occupant !== undefined) this.#unassign(occupant, address);
      this.#assign(pendingName, address);
      if (occupant === undefined) return;
      pendingName = occupant;
    }
  }

  /** If the pool is full, evicts the name that sorts last. Returns false if `name` itself would sort last. */
  #makeRoom(name: string): boolean {
    if (this.#reserved.size + this.#nameByAddress.size < Number(poolSize(this.#pool))) return true;
    const last = [...this.#addressByName].reduce((a, b) => (b[0] > a[0] ? b : a), ["", 0n]);
    if (name > last[0]) return false;
    this.#unassign(...last);
    this.#waiting.add(last[0]);
    this.#repack(last[1]);
    return true;
  }

  /**
   * Handles a freed address: reinserts the names that probed past it, and then assigns an address to one waiting name.
   */
  #handleFreedAddress(gap: bigint): void {
    this.#repack(gap);
    const [first] = [...this.#waiting].sort();
    if (first === undefined) return;
    this.#waiting.delete(first);
    this.#insert(first);
  }

  /** Reinserts the names between a gap and the next free address. */
  #repack(gap: bigint): void {
    const displaced: string[] = [];
    for (let address = this.#next(gap); address !== gap; address = this.#next(address)) {
      const name = this.#nameByAddress.get(address);
      if (name === undefined && !this.#reserved.has(address)) break;
      if (name === undefined) continue;
      this.#unassign(name, address);
      displaced.push(name);
    }
    for (const name of displaced) this.#insert(name);
  }

  #assign(name: string, address: bigint): void {
    this.#nameByAddress.set(address, name);
    this.#addressByName.set(name, address);
    this.#changed.add(name);
  }

  #unassign(name: string, address: bigint): void {
    this.#nameByAddress.delete(address);
    this.#addressByName.delete(name);
    this.#changed.add(name);
  }

  #preferredAddress(name: string): bigint {
    return computePreferredAddress(name, this.#pool).value;
  }

  #next(address: bigint): bigint {
    return nextAddress({ family: this.#pool.min.family, value: address }, this.#pool).value;
  }

  #isInPool(value: bigint): boolean {
    return poolHas(this.#pool, { family: this.#pool.min.family, value });
  }
}

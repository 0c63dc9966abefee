import type { VipPool } from "../cluster/networks/vip-pools.ts";
import type { Ip } from "../lib/address.ts";
import { poolHas } from "./address.ts";
import { type Claim, type ClaimedAddress, Claims } from "./claims.ts";
import { ProbingAllocator } from "./probing.ts";

/** The address currently assigned to a name. */
export interface NameAssignment {
  readonly address: Ip;
  /** Unix time of the earliest claim, in milliseconds. Undefined if the address is unclaimed. */
  readonly since: number | undefined;
}

/** A claim as published by a node. */
export type PublishedClaim = Omit<Claim, "address"> & { readonly address: Ip };

/** Prefix of the pseudo-names that reserve node addresses. No real name starts with it. */
const NODE_PREFIX = "\0";

/**
 * Assigns addresses of one family to named virtual IPs. A name gets the address of its winning claim (see
 * {@link Claims}). A name without a winning claim gets an address derived from its hash. The result depends on the
 * claims, names and reserved addresses, but not on their arrival order. Claims outside the pool are ignored so that the
 * pool can be changed.
 */
export class VipAddressTable {
  readonly #pool: VipPool;
  readonly #claims = new Claims();
  readonly #probing: ProbingAllocator;
  readonly #requestedNames = new Set<string>();
  #changed = new Set<string>();

  constructor(pool: VipPool) {
    this.#pool = pool;
    this.#probing = new ProbingAllocator(pool);
  }

  claim({ owner, name, address, since, reachable }: PublishedClaim): void {
    if (poolHas(this.#pool, address)) this.#claims.put({ owner, name, address: address.value, since, reachable });
    else this.#claims.drop(owner, name);
  }

  withdraw(owner: string, name: string): void {
    this.#claims.drop(owner, name);
  }

  /** Reserves a node's own address, displacing any name that holds it. */
  reserve(node: string, address: Ip): void {
    this.claim({ owner: node, name: `${NODE_PREFIX}${address.value}`, address, since: -1, reachable: true });
  }

  unreserve(node: string, address: Ip): void {
    this.withdraw(node, `${NODE_PREFIX}${address.value}`);
  }

  /** Requests an address for a name. */
  addName(name: string): void {
    if (this.#requestedNames.has(name)) return;
    this.#requestedNames.add(name);
    if (this.#claims.held(name) === undefined) this.#probing.add(name);
    this.#changed.add(name);
  }

  /** Cancels a name's request. Any claims continue to reserve its address. */
  removeName(name: string): void {
    if (!this.#requestedNames.delete(name)) return;
    this.#probing.remove(name);
    this.#changed.add(name);
  }

  /** Reserves the address of a literal virtual IP. A name that already claims the address keeps it. */
  take(ip: Ip): void {
    this.#probing.take(ip.value);
  }

  free(ip: Ip): void {
    this.#probing.free(ip.value);
  }

  /** Returns the address of a requested name, or undefined if the pool is full. */
  assignment(name: string): NameAssignment | undefined {
    if (!this.#requestedNames.has(name)) return undefined;
    const winningClaim = this.#claims.held(name);
    const value = winningClaim?.address ?? this.#probing.addressOf(name);
    if (value === undefined) return undefined;
    return { address: { family: this.#pool.min.family, value }, since: winningClaim?.since };
  }

  /** Applies pending updates and returns the names whose assignment may have changed. */
  settle(): ReadonlySet<string> {
    const changes = this.#claims.settle();
    // Release addresses before occupying any, so that no name is displaced from an address that is about to become
    // free.
    for (const [name, { before, after }] of changes) this.#release(name, before, after);
    for (const [, { before, after }] of changes) this.#occupy(before, after);
    for (const name of changes.keys()) {
      if (this.#requestedNames.has(name) && this.#claims.held(name) === undefined) this.#probing.add(name);
    }
    const changed = this.#changed;
    this.#changed = new Set();
    for (const name of changes.keys()) if (!name.startsWith(NODE_PREFIX)) changed.add(name);
    for (const name of this.#probing.settle()) changed.add(name);
    return changed;
  }

  #release(name: string, before: ClaimedAddress | undefined, after: ClaimedAddress | undefined): void {
    if (after !== undefined) this.#probing.remove(name);
    if (before !== undefined && before.address !== after?.address) this.#probing.free(before.address);
  }

  #occupy(before: ClaimedAddress | undefined, after: ClaimedAddress | undefined): void {
    if (after !== undefined && before?.address !== after.address) this.#probing.take(after.address);
  }
}

import type { Ip } from "../../lib/address.ts";
import { addressDigits, decodeAddress } from "./nftables-elements.ts";

/** An address's kernel objects: its element in `vips4` or `vips6`, and its route. */
const FLAGS = { element: 1, route: 2 } as const;
const ALL_FLAGS = 3;
/** The number of services is stored above the flags. */
const ONE_SERVICE = 4;

/** The cached kernel state of each address, by `addressKey`. One number per address keeps the cache small. */
export class AddressStates {
  readonly #states = new Map<string, number>();

  has(key: string, object: keyof typeof FLAGS): boolean {
    return (this.#get(key) & FLAGS[object]) !== 0;
  }

  set(key: string, object: keyof typeof FLAGS, exists: boolean): void {
    this.#put(key, exists ? this.#get(key) | FLAGS[object] : this.#get(key) & ~FLAGS[object]);
  }

  countService(key: string, step: 1 | -1): void {
    this.#put(key, this.#get(key) + step * ONE_SERVICE);
  }

  /** Returns true if a service uses the address. */
  isUsed(key: string): boolean {
    return this.#get(key) >= ONE_SERVICE;
  }

  countRoutes(): number {
    return this.#states.values().reduce((count, state) => count + Number((state & FLAGS.route) !== 0), 0);
  }

  /** Returns the addresses that have a set element or a route. */
  list(): Ip[] {
    return this.#select((state) => (state & ALL_FLAGS) !== 0);
  }

  /** Returns the addresses in the kernel that no service uses. */
  listUnused(): Ip[] {
    return this.#select((state) => state < ONE_SERVICE);
  }

  #select(matches: (state: number) => boolean): Ip[] {
    const keys = this.#states.keys().filter((key) => matches(this.#get(key)));
    return keys.map((key) => decodeAddress(key.length === addressDigits(4) ? 4 : 6, key)).toArray();
  }

  #get(key: string): number {
    return this.#states.get(key) ?? 0;
  }

  #put(key: string, state: number): void {
    if (state === 0) this.#states.delete(key);
    else this.#states.set(key, state);
  }
}

import { contains, formatIp, type Ip, type Prefix } from "../lib/address.ts";
import type { VipRow } from "./row.ts";

/** Each address is a route that every pass of the fence reads. */
export const MAX_UNUSED_ADDRESSES = 1024;
/** Until all services are known, an address without a row may still be in use. */
const MAX_UNCONFIRMED_ADDRESSES = 131_072;

/**
 * Remembers the pool addresses that names have had. A client resolves a name once, and keeps sending to its address for
 * as long as the service is down. The other addresses in a pool can belong to real hosts.
 */
export class NamedAddresses {
  /** Least recently used first. */
  #addresses = new Map<string, Ip>();

  /** Records the addresses as the most recently used. */
  add(addresses: readonly Ip[]): void {
    for (const ip of addresses) {
      const address = formatIp(ip);
      this.#addresses.delete(address);
      this.#addresses.set(address, ip);
    }
  }

  list(): Ip[] {
    return [...this.#addresses.values()];
  }

  has(ip: Ip): boolean {
    return this.#addresses.has(formatIp(ip));
  }

  /** Records the current rows, and returns the latest remembered addresses that none of them has. */
  update(rows: readonly VipRow[], pools: readonly Prefix[], isComplete: boolean): Ip[] {
    const absent = new Map(this.#addresses);
    const named = new Map<string, Ip>();
    for (const { vip, service } of rows) {
      const address = formatIp(service.ip);
      absent.delete(address);
      if (vip.host.kind === "name") named.set(address, service.ip);
    }
    const unused = [...absent]
      .filter(([, ip]) => pools.some((pool) => contains(pool, ip)))
      .slice(isComplete ? -MAX_UNUSED_ADDRESSES : -MAX_UNCONFIRMED_ADDRESSES);
    this.#addresses = new Map([...unused, ...named]);
    return unused.slice(-MAX_UNUSED_ADDRESSES).map(([, ip]) => ip);
  }
}

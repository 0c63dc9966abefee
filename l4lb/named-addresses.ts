import { contains, formatIp, type Ip, type Prefix } from "../lib/address.ts";
import type { VipRow } from "./row.ts";

/** Each address is a route that every pass of the fence reads. */
export const MAX_UNUSED_ADDRESSES = 1024;

/**
 * Remembers the pool addresses that names have had. A client resolves a name once, and keeps sending to its address for
 * as long as the service is down. The other addresses in a pool can belong to real hosts.
 */
export class NamedAddresses {
  /** Least recently used first. */
  #addresses = new Map<string, Ip>();

  /** Adds the addresses of the previous run as the oldest. */
  restore(addresses: readonly Ip[]): void {
    this.#addresses = new Map([...addresses.map((ip) => [formatIp(ip), ip] as const), ...this.#addresses]);
  }

  /** Records a new row, which may be gone before the next `update`. */
  add({ vip, service: { ip } }: VipRow): void {
    const address = formatIp(ip);
    this.#addresses.delete(address);
    if (vip.host.kind === "name") this.#addresses.set(address, ip);
  }

  list(): string[] {
    return [...this.#addresses.keys()];
  }

  has(ip: Ip): boolean {
    return this.#addresses.has(formatIp(ip));
  }

  /** Records the current rows, and returns the remembered addresses that none of them has. */
  update(rows: readonly VipRow[], pools: readonly Prefix[]): Ip[] {
    const absent = new Map(this.#addresses);
    const named = new Map<string, Ip>();
    for (const { vip, service } of rows) {
      const address = formatIp(service.ip);
      absent.delete(address);
      if (vip.host.kind === "name") named.set(address, service.ip);
    }
    const unused = [...absent]
      .filter(([, ip]) => pools.some((pool) => contains(pool, ip)))
      .slice(-MAX_UNUSED_ADDRESSES);
    this.#addresses = new Map([...unused, ...named]);
    return unused.map(([, ip]) => ip);
  }
}

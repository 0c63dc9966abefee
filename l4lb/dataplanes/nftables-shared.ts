import type { Kernel } from "../../kernel/kernel.ts";
import { contains, type Ip, type Prefix } from "../../lib/address.ts";
import { VIP_DEVICE } from "../../lib/dcos-names.ts";
import { runSteps, type Steps } from "../../lib/steps.ts";
import type { IsExclusive } from "../dataplane.ts";
import { addressKey } from "./nftables-elements.ts";

/**
 * Tracks the virtual IPs that must not have a route to the device, because their other traffic belongs to another host.
 * An address that the main table cannot reach does get a route, because local processes could not connect otherwise.
 */
export class SharedAddresses {
  /** The addresses that are not exclusive, by address key. */
  readonly #addresses = new Map<string, { readonly ip: Ip; readonly isReachable: boolean }>();
  /** The kernel's revision at the last successful check. */
  #currentRevision: number | undefined;
  /** The destinations of the main table at one revision of the kernel, shortest prefix first. */
  #routed: { readonly revision: number; readonly destinations: readonly Prefix[] } | undefined;

  constructor(
    private readonly kernel: Kernel,
    private readonly isExclusive: IsExclusive,
  ) {}

  /** Returns true if the address must not have a route to the device. */
  staysUnrouted(key: string): boolean {
    return this.#addresses.get(key)?.isReachable === true;
  }

  reset(addresses: readonly Ip[]): void {
    this.#addresses.clear();
    this.add(addresses);
  }

  add(addresses: readonly Ip[]): void {
    const shared = addresses.filter((ip) => !this.isExclusive(ip) && !this.#addresses.has(addressKey(ip)));
    if (shared.length === 0) return;
    const isReachable = this.#readReachability();
    for (const ip of shared) this.#addresses.set(addressKey(ip), { ip, isReachable: isReachable(ip) });
  }

  /** Returns false if a route change has made an address reachable or unreachable. */
  isCurrent(): boolean {
    if (this.#addresses.size === 0) return true;
    const revision = this.kernel.revision();
    if (revision === this.#currentRevision) return true;
    const isReachable = this.#readReachability();
    const isCurrent = this.#addresses.values().every((each) => each.isReachable === isReachable(each.ip));
    if (isCurrent) this.#currentRevision = revision;
    return isCurrent;
  }

  /** Reads the routes for the next check. Returns undefined if that check needs none. */
  readAhead(): Steps<unknown> | undefined {
    const isKnown = this.#addresses.size === 0 || this.kernel.revision() === this.#routed?.revision;
    return isKnown ? undefined : this.#readDestinations();
  }

  #readReachability(): (ip: Ip) => boolean {
    const destinations = runSteps(this.#readDestinations());
    return (ip) => destinations.some((dst) => contains(dst, ip));
  }

  *#readDestinations(): Steps<readonly Prefix[]> {
    const revision = this.kernel.revision();
    if (revision === this.#routed?.revision) return this.#routed.destinations;
    const routes = yield* this.kernel.inSteps.routes({});
    const destinations = routes.flatMap(({ dst, dev }) => (dev === VIP_DEVICE ? [] : dst));
    this.#routed = { revision, destinations: destinations.sort((a, b) => a.length - b.length) };
    return destinations;
  }
}

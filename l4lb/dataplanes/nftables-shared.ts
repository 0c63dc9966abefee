import type { Kernel, Link } from "../../kernel/kernel.ts";
import { currentLinks } from "../../kernel/listings.ts";
import { linkStatesKey, listRoutedLinks } from "../../kernel/object-keys.ts";
import { readRouteVersion } from "../../kernel/routing/route-version.ts";
import { contains, type Ip, type Prefix } from "../../lib/address.ts";
import type { Clock } from "../../lib/clock.ts";
import { VIP_DEVICE } from "../../lib/dcos/names.ts";
import { runSteps, type Steps } from "../../lib/scheduling/steps.ts";
import type { IsExclusive } from "../dataplane.ts";
import { addressKey } from "./nftables-elements.ts";

interface RouteListing {
  readonly version: string;
  readonly routedLinks: ReadonlySet<string>;
  readonly linkStates: string;
  /** The destinations of the main table, shortest prefix first. */
  readonly destinations: readonly Prefix[];
}

/**
 * Tracks the virtual IPs that must not have a route to the device, because their other traffic belongs to another host.
 * An address that the main table cannot reach does get a route, because local processes could not connect otherwise.
 */
export class SharedAddresses {
  /** The addresses that are not exclusive, by address key. */
  readonly #addresses = new Map<string, { readonly ip: Ip; readonly isReachable: boolean }>();
  #listing: RouteListing | undefined;
  /** The listing of the last successful check. */
  #checkedListing: RouteListing | undefined;
  readonly #readLinks: () => readonly Link[];

  constructor(
    private readonly kernel: Kernel,
    private readonly clock: Pick<Clock, "monotonic">,
    private readonly isExclusive: IsExclusive,
  ) {
    this.#readLinks = () => currentLinks(kernel);
  }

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
    const listing = runSteps(this.#readListing());
    for (const ip of shared) this.#addresses.set(addressKey(ip), { ip, isReachable: reaches(listing, ip) });
  }

  /** Returns false if a route change has made an address reachable or unreachable. */
  isCurrent(): boolean {
    if (this.#addresses.size === 0) return true;
    const listing = runSteps(this.#readListing());
    if (listing === this.#checkedListing) return true;
    const isCurrent = this.#addresses.values().every(({ ip, isReachable }) => isReachable === reaches(listing, ip));
    if (isCurrent) this.#checkedListing = listing;
    return isCurrent;
  }

  /** Reads the routes for the next check. Returns undefined if that check needs none. */
  readAhead(): Steps<unknown> | undefined {
    return this.#addresses.size === 0 || this.#findValidListing() ? undefined : this.#readListing();
  }

  #findValidListing(): RouteListing | undefined {
    const listing = this.#listing;
    if (listing?.version !== readRouteVersion(this.kernel, this.clock.monotonic())) return undefined;
    return linkStatesKey(this.#readLinks(), listing.routedLinks) === listing.linkStates ? listing : undefined;
  }

  *#readListing(): Steps<RouteListing> {
    const valid = this.#findValidListing();
    if (valid !== undefined) return valid;
    const version = readRouteVersion(this.kernel, this.clock.monotonic());
    const links = this.#readLinks();
    const routes = (yield* this.kernel.inSteps.routes({})).filter(({ dev }) => dev !== VIP_DEVICE);
    const routedLinks = listRoutedLinks(routes);
    const destinations = routes.map(({ dst }) => dst).sort((a, b) => a.length - b.length);
    this.#listing = { version, routedLinks, linkStates: linkStatesKey(links, routedLinks), destinations };
    return this.#listing;
  }
}

function reaches({ destinations }: RouteListing, ip: Ip): boolean {
  return destinations.some((dst) => contains(dst, ip));
}

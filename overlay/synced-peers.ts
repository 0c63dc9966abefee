import type { Route } from "../kernel/kernel.ts";
import { linkStatesKey, listRoutedLinks } from "../kernel/object-keys.ts";
import { isOwnRoute } from "./host-routes.ts";
import type { HostNetworkState } from "./observe.ts";
import { type KernelState, type Plan, planOverlay } from "./plan.ts";
import { type DesiredState, KERNEL_PROTOCOL } from "./table.ts";

type PeerPlan = Pick<Plan, "peers" | "routeConflicts">;
type HostLinks = Pick<HostNetworkState, "links" | "addresses">;

/**
 * The result of comparing the routes, neighbors and FDB entries of all peers. While it holds, a pass neither reads nor
 * compares them, so a container's start costs the same in a cluster of any size.
 */
export class SyncedPeers {
  /** The routes in the main table that the overlay does not manage. */
  readonly hostRoutes: readonly Route[];
  readonly desired: DesiredState;
  readonly version: string;
  readonly #connectedRoutes: readonly Route[];
  readonly #routedLinks: ReadonlySet<string>;
  readonly #links: string;
  readonly #result: PeerPlan;

  /** `version` is the result of `readRouteVersion` before the pass. */
  constructor(version: string, desired: DesiredState, host: HostNetworkState, { peers, routeConflicts }: PeerPlan) {
    this.hostRoutes = host.routes.filter((route) => !isOwnRoute(route, desired));
    this.desired = desired;
    this.version = version;
    this.#connectedRoutes = this.hostRoutes.filter(({ protocol }) => protocol === KERNEL_PROTOCOL);
    this.#routedLinks = listRoutedLinks(this.hostRoutes);
    this.#links = this.#describeLinks(host);
    this.#result = { peers, routeConflicts };
  }

  holds(version: string, host: HostLinks): boolean {
    return version === this.version && this.#describeLinks(host) === this.#links;
  }

  /** Plans everything except the peers. Returns undefined if the peers may need a change too. */
  planLocally(desired: DesiredState, observe: () => KernelState): Plan | undefined {
    if (desired !== this.desired) return undefined;
    const observed = { ...observe(), routes: this.#connectedRoutes };
    const plan = planOverlay({ ...desired, routes: new Map(), neighbors: new Map(), fdb: new Map() }, observed);
    return plan.links.length + plan.local.length > 0 ? undefined : { ...plan, ...this.#result };
  }

  #describeLinks({ links, addresses }: HostLinks): string {
    const addressed = new Set(addresses.flatMap(({ dev, scope }) => (scope === "global" ? dev : [])));
    // A VPN's link can have routes without an address.
    return linkStatesKey(links, addressed.union(this.#routedLinks));
  }
}

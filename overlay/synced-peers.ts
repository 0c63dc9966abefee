import type { Kernel, Route } from "../kernel/kernel.ts";
import { isOwnRoute } from "./host-routes.ts";
import type { HostNetworkState } from "./observe.ts";
import { type KernelState, type Plan, planOverlay } from "./plan.ts";
import type { DesiredState } from "./table.ts";

type PeerPlan = Pick<Plan, "peers" | "routeConflicts">;
type HostLinks = Pick<HostNetworkState, "links" | "addresses">;

/** The kernel announces all changes of routes, so this audit only guards against a kernel bug. */
export const AUDIT_INTERVAL_MS = 600_000;

/**
 * The result of comparing the routes, neighbors and FDB entries of all peers. While it holds, a pass neither reads nor
 * compares them, so a container's start costs the same in a cluster of any size.
 */
export class SyncedPeers {
  /** The routes in the main table that the overlay does not manage. */
  readonly hostRoutes: readonly Route[];
  readonly desired: DesiredState;
  readonly version: string;
  readonly #links: string;
  readonly #result: PeerPlan;

  /** `version` is the result of {@link readRouteVersion} before the pass. */
  constructor(version: string, desired: DesiredState, host: HostNetworkState, { peers, routeConflicts }: PeerPlan) {
    this.hostRoutes = host.routes.filter((route) => !isOwnRoute(route, desired));
    this.desired = desired;
    this.version = version;
    this.#links = describeRoutedLinks(host, this.hostRoutes);
    this.#result = { peers, routeConflicts };
  }

  holds(version: string, host: HostLinks): boolean {
    return version === this.version && describeRoutedLinks(host, this.hostRoutes) === this.#links;
  }

  /** Plans everything except the peers. Returns undefined if the peers may need a change too. */
  planLocally(desired: DesiredState, observe: () => KernelState): Plan | undefined {
    if (desired !== this.desired) return undefined;
    const plan = planOverlay({ ...desired, routes: new Map(), neighbors: new Map(), fdb: new Map() }, observe());
    return plan.links.length + plan.local.length > 0 ? undefined : { ...plan, ...this.#result };
  }
}

export function readRouteVersion(kernel: Kernel, monotonicMs: number): string {
  return `${kernel.notifications().routes} ${Math.floor(monotonicMs / AUDIT_INTERVAL_MS)}`;
}

/** A link that goes down loses its IPv4 routes without a notification. */
function describeRoutedLinks({ links, addresses }: HostLinks, hostRoutes: readonly Route[]): string {
  const routed = new Set(addresses.flatMap(({ dev, scope }) => (scope === "global" ? dev : [])));
  // A VPN's link can have routes without an address.
  for (const { dst, dev } of hostRoutes) if (dst.ip.family === 4 && dev !== undefined) routed.add(dev);
  return links.flatMap(({ name, index, up }) => (routed.has(name) ? `${name} ${index} ${up}` : [])).join();
}

import { type Clock, systemClock } from "../../lib/clock.ts";
import { VIP_ROUTE_PROTOCOL } from "../../lib/dcos/names.ts";
import { isNewVipRoute } from "../routing/host-route-watch.ts";
import { isGroupNeighbor, linkOfNeighbor } from "../routing/neighbor.ts";
import { readAttributes, readU8 } from "./attribute.ts";
import { type Message, NETLINK_ROUTE, Netlink } from "./netlink.ts";

/**
 * Multicast groups for links, neighbors, and IPv4 and IPv6 addresses, routes and rules. Group n is bit n − 1
 * (linux/rtnetlink.h, RTNLGRP_*).
 */
const OBJECT_GROUPS = 0x1 | 0x4 | 0x10 | 0x40 | 0x80 | 0x100 | 0x400 | 0x40000;
/** The groups for IPv4 and IPv6 link sysctls, and for next hops. They affect route lookups. */
const ROUTING_GROUPS = (1 << 23) | (1 << 24) | (1 << 31);
/** RTM_NEWNETCONF, RTM_DELNETCONF, RTM_NEWNEXTHOP and RTM_DELNEXTHOP. */
const ROUTING_TYPES: ReadonlySet<number> = new Set([80, 81, 104, 105]);
/** RTM_NEWLINK, RTM_DELLINK, RTM_NEWADDR and RTM_DELADDR. */
const LINK_AND_ADDRESS_TYPES: ReadonlySet<number> = new Set([16, 17, 20, 21]);
/** RTM_NEWROUTE and RTM_DELROUTE. */
const ROUTE_TYPES: ReadonlySet<number> = new Set([24, 25]);
const [AF_INET6, RTMSG_LENGTH, RTMSG_TABLE_AT, RTMSG_PROTOCOL_AT, RTA_DST, LOCAL_TABLE] = [10, 12, 4, 5, 1, 255];
/** The kernel omits a few notifications, such as some for links that are down. This interval limits their effect. */
export const MAX_REVISION_AGE_MS = 60_000;

/** Implements `Kernel.changed`, `revision` and `notifications` with one subscription, in the current namespace. */
export class ChangeWatch {
  readonly #socket = Netlink.open(NETLINK_ROUTE, OBJECT_GROUPS | ROUTING_GROUPS);
  readonly #isTunnel: (link: number) => boolean;
  readonly #clock: Pick<Clock, "monotonic">;
  readonly #tunnels = new Map<number, boolean>();
  #hasChanged = true;
  #changes = 0;
  #routeChanges = 0;

  constructor(isTunnel: (link: number) => boolean, clock: Pick<Clock, "monotonic"> = systemClock) {
    this.#isTunnel = isTunnel;
    this.#clock = clock;
  }

  changed(): boolean {
    this.#drain();
    const hasChanged = this.#hasChanged;
    this.#hasChanged = false;
    return hasChanged;
  }

  revision(): number {
    this.#drain();
    return this.#changes + Math.floor(this.#clock.monotonic() / MAX_REVISION_AGE_MS);
  }

  notifications(): { readonly all: number; readonly routes: number } {
    this.#drain();
    return { all: this.#changes, routes: this.#routeChanges };
  }

  close(): void {
    this.#socket.close();
  }

  /** A lost notification or a failed read counts as a change. */
  #drain(): void {
    let [hasChanged, hasNewRoutes] = [false, true];
    try {
      hasNewRoutes = this.#socket.drain((message) => {
        const isChange = this.#isObjectChange(message);
        hasChanged ||= isChange;
        return isChange && affectsRoutes(message);
      });
    } finally {
      if (hasNewRoutes) this.#routeChanges++;
      if (hasChanged || hasNewRoutes) {
        this.#hasChanged = true;
        this.#changes++;
        this.#tunnels.clear();
      }
    }
  }

  readonly #isObjectChange = (message: Message): boolean => {
    if (ROUTING_TYPES.has(message.type)) {
      this.#changes++;
      return false;
    }
    // Ignore neighbors on links other than tunnels, because normal traffic changes them constantly.
    const link = linkOfNeighbor(message);
    if (link === undefined) return !isNewVipRoute(message);
    // The kernel adds a neighbor for each group to which it sends a report or solicitation, and expires it later.
    return this.#tunnels.getOrInsertComputed(link, this.#isTunnel) && !isGroupNeighbor(message);
  };
}

/** Ignores links and addresses, because the kernel also announces the connected routes that change with them. */
function affectsRoutes(message: Message): boolean {
  if (LINK_AND_ADDRESS_TYPES.has(message.type)) return false;
  if (!ROUTE_TYPES.has(message.type)) return true;
  // The load balancer watches these routes itself, and they change with every service.
  if (readU8(message.payload, RTMSG_PROTOCOL_AT) === VIP_ROUTE_PROTOCOL) return false;
  if (readU8(message.payload) !== AF_INET6) return true;
  // Each link gets a link-local route, and routes in the local table for its address and for multicast.
  const destination = readAttributes(message.payload, RTMSG_LENGTH).get(RTA_DST);
  const isLinkLocal = destination?.[0] === 0xfe && destination[1] === 0x80;
  return !isLinkLocal && readU8(message.payload, RTMSG_TABLE_AT) !== LOCAL_TABLE;
}

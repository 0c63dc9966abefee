import type { Kernel, Mac } from "../../kernel/kernel.ts";
import { formatIp, type Ip } from "../../lib/address.ts";
import type { GatewayRecord } from "../record.ts";
import {
  findGatewayLink,
  finishDraining,
  isDraining,
  listOtherDefaultRoutes,
  setDefaultRoutes,
  startDraining,
} from "./link.ts";
import { demoteRival, findDemotedAddress, isRival } from "./rival.ts";

export interface RoutingPlan {
  /** The interfaces that Docker must have configured. */
  readonly macs: readonly Mac[];
  /** In order of precedence. */
  readonly gateways: readonly Ip[];
  /** False if a missing default route is the container's own decision, as in a VPN client. */
  readonly needsRoutes: boolean;
  /** True if Docker has finished, so that no default route will follow. */
  readonly isConfigured: boolean;
  /** Ends the connections that have started on the gateway link. */
  readonly aborts: boolean;
  /** Whether the driver's networks precede another network that has the default route. Undefined if unknown. */
  readonly outranks: boolean | undefined;
}

export interface Routing {
  /** As in {@link GatewayRecord}. Undefined while that depends on `rival`. */
  readonly link: GatewayRecord["link"];
  /** The gateway of another network that has the default route, if the plan does not say which network precedes. */
  readonly rival: Ip | undefined;
  /** True while a connection still uses the gateway link. */
  readonly isDraining: boolean;
}

/** Gives a container's default route to the driver. Returns undefined while Docker is configuring the container. */
export function takeDefaultRoute(host: Kernel, container: Kernel, plan: RoutingPlan): Routing | undefined {
  const { macs, gateways, needsRoutes, isConfigured, aborts, outranks } = plan;
  // Docker adds a link before its route, so reading them in the opposite order never misses the route's link.
  const routes = listOtherDefaultRoutes(container);
  const links = container.links();
  if (!macs.every((mac) => links.some((each) => each.up && each.mac === mac))) return undefined;
  const link = findGatewayLink(host, container, links);
  // Beside a macvlan or ipvlan network without a gateway, Docker 29 attaches the link but adds no default route.
  const awaitsRoute = () => link === undefined || (link.isConnected && !isConfigured && !isDraining(container));
  if (routes.length === 0 && awaitsRoute()) return undefined;

  const route = routes.find(({ dev }) => dev === link?.name);
  const other = routes.find((each) => each !== route && isRival(each));
  if (needsRoutes || route !== undefined || outranks === true) setDefaultRoutes(container, gateways);
  if (other?.dev !== undefined && outranks === true) {
    for (const family of new Set(gateways.map((each) => each.family))) demoteRival(container, other.dev, family);
  }
  const rival = outranks === undefined ? other?.gateway : undefined;
  if (link?.address === undefined) {
    const address = findDemotedAddress(container);
    const target = address === undefined ? null : formatIp(address);
    return { link: rival === undefined ? target : undefined, rival, isDraining: false };
  }
  if (route !== undefined) startDraining(container, link.address, route);
  const isDisconnected = !link.isConnected || finishDraining(host, container, link, link.address, aborts);
  return { link: formatIp(link.address), rival, isDraining: !isDisconnected };
}

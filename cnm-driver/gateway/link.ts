import type { Kernel, Link, Route, Rule } from "../../kernel/kernel.ts";
import { CONTAINER_RULE_PRIORITIES, DRAIN_TABLE } from "../../kernel/packet-path/identifiers.ts";
import { SocketDiag } from "../../kernel/sockets/diag.ts";
import { equalIp, hostPrefix, type Ip, parsePrefix } from "../../lib/address.ts";
import { tryOr } from "../../lib/error.ts";
import { GATEWAY_NETWORK } from "./network.ts";

const DEFAULT_ROUTE = { 4: parsePrefix("0.0.0.0/0"), 6: parsePrefix("::/0") } as const;
/** Higher than Docker's metrics, because Docker fails if its own default route already exists. */
const METRIC = { 4: 100, 6: 1100 } as const;

/** A container's link to Docker's gateway network. */
export interface GatewayLink {
  readonly name: string;
  readonly hostName: string;
  /** Undefined until Docker has configured the link. */
  readonly address: Ip | undefined;
  /** The state of the host's end, which the container cannot change. */
  readonly isConnected: boolean;
}

export function findGatewayLink(host: Kernel, container: Kernel, links: readonly Link[]): GatewayLink | undefined {
  const bridge = host.link(GATEWAY_NETWORK);
  if (bridge === undefined) return undefined;
  for (const { kind, peer, index, name } of links) {
    const hostEnd = kind === "veth" && peer !== undefined ? host.linkAt(peer) : undefined;
    if (hostEnd?.master !== bridge.index || hostEnd.peer !== index) continue;
    const address = container.addresses(name).find((each) => each.address.ip.family === 4)?.address.ip;
    return { name, hostName: hostEnd.name, address, isConnected: hostEnd.up };
  }
  return undefined;
}

/** Lists the IPv4 default routes that the driver did not add. */
export function listOtherDefaultRoutes(container: Kernel): Route[] {
  return container.routes({ family: 4 }).filter(({ dst, priority }) => dst.length === 0 && priority !== METRIC[4]);
}

/** Adds or moves the driver's default routes, one for each family in `gateways`. Earlier gateways take precedence. */
export function setDefaultRoutes(container: Kernel, gateways: readonly Ip[]): void {
  const toRoute = (gateway: Ip): Route => ({
    dst: DEFAULT_ROUTE[gateway.family],
    gateway,
    priority: METRIC[gateway.family],
  });
  const [v4, v6] = ([4, 6] as const).map((family) => gateways.find((gateway) => gateway.family === family));
  if (v4 !== undefined) container.apply([{ do: "route.replace", route: toRoute(v4) }]);
  // A container can disable IPv6 with a sysctl.
  if (v6 !== undefined) container.attempt([{ do: "route.replace", route: toRoute(v6) }]);
}

/** Removes Docker's default route, except for the sockets that already have the link's address. */
export function startDraining(container: Kernel, address: Ip, route: Route): void {
  container.attempt([{ do: "rule.add", rule: buildDrainRule(address) }]);
  container.apply([
    { do: "route.replace", route: { ...route, table: DRAIN_TABLE } },
    { do: "route.delete", route },
  ]);
}

export function isDraining(container: Kernel): boolean {
  return container.rules(4).some(({ table }) => table === DRAIN_TABLE);
}

/**
 * Disconnects a draining link, unless a connection still uses the link. With `aborts`, ends those connections instead.
 * Returns true if the link was disconnected. The link itself must stay, because Docker looks for it after a restart.
 */
export function finishDraining(
  host: Kernel,
  container: Kernel,
  link: GatewayLink,
  address: Ip,
  aborts: boolean,
): boolean {
  using sockets = container.enter(() => SocketDiag.open());
  const tcp = sockets.tcpConnections().filter(({ isTimeWait }) => !isTimeWait);
  const open = [...tcp, ...sockets.established()].filter(({ local }) => equalIp(local.ip, address));
  if (open.length > 0 && !aborts) return false;
  host.apply([{ do: "link.set", dev: link.hostName, set: { up: false } }]);
  container.apply([{ do: "link.set", dev: link.name, set: { up: false } }]);
  // The rule is missing if the link has never had the default route.
  container.attempt([{ do: "rule.delete", rule: buildDrainRule(address) }]);
  // On a kernel that cannot abort sockets, the connections time out.
  for (const { protocol, peer } of open) tryOr(() => sockets.destroy(sockets.connected(protocol, [peer])), 0);
  return true;
}

function buildDrainRule(address: Ip): Rule {
  return { family: 4, from: hostPrefix(address), table: DRAIN_TABLE, priority: CONTAINER_RULE_PRIORITIES.gatewayDrain };
}

import { hasProtectedTables } from "../kernel/release.ts";
import type { Event, Grant, Path, State, Step } from "./draw.ts";
import { findNode, type NodeNumber, type Place, type Route, SWAPPED, TENANT_OVERLAY } from "./topology.ts";

// The expectations of the combination test. They come from the manual, and never from observing the product.

export function isAllowed(route: Route, state: State): boolean {
  return !isRefusedByIsolation(route, state) && !isRefusedByPolicy(route, state) && !isRefusedByUser(route, state);
}

/** The tenants are on different nodes, so the rule of either node applies. */
function isRefusedByUser({ from, to }: Route, { nodes }: State): boolean {
  return isTenant(from) && isTenant(to) && Object.values(nodes).some(({ hasUserRule }) => hasUserRule);
}

/** See "Isolated networks" in docs/reference/networks.md. No route of a tenant uses a virtual IP or a host port. */
export function isRefusedByIsolation(route: Route, { isIsolated }: State): boolean {
  return isIsolated && isTenant(route.from) !== isTenant(route.to);
}

/** See "Traffic that needs no rule" in docs/guides/policy.md, and the documents in policies.ts. */
function isRefusedByPolicy(route: Route, state: State): boolean {
  const [{ from, to, via }, { policy }] = [route, state];
  if (policy === "none") return false;
  if (to === "web" || via === "unlisted port") return true;
  // See "Limits" in the same guide. The server's ingress rules see a masqueraded client as its node.
  if (to === "db" && isMasqueraded(route, state) && policy.revoked.includes("nodes to db")) return true;
  // Rules match the real client and the backend. Behind the layer 7 load balancer, the client is a node.
  const [client, server] = [via === "layer7" || from === "n1" ? "nodes" : from, to === "n2" ? "nodes" : to];
  return policy.revoked.includes(`${client} to ${server}` as Grant);
}

/** See "Traffic that stays unencrypted" in docs/guides/encryption.md. */
export function isEncryptable({ from, to, via }: Route): boolean {
  return from !== "outside" && to !== "outside" && !(from === "n1" && via === "published");
}

/** Returns true if the event may end an allowed flow. A new connection must work in any case. */
export function mayEnd(path: Path, state: State, { event, state: next }: Step): boolean {
  const { from, to } = path;
  switch (event.type) {
    case "encryption":
      // A connection cannot change its source address.
      return isMasqueraded(path, state) !== isMasqueraded(path, next);
    case "replace container":
      return from === event.name || to === event.name;
    case "swap addresses":
      return usesSwapped(path);
    case "switch data plane":
      // Each data plane keeps its own record of a connection's backend.
      return usesVip(path) && findNode(from) === event.node;
    case "restart uplink":
      // The kernel forgets the connections that it masquerades on a link when that link goes down.
      return isMasqueraded(path, state) && findNode(from) === event.node;
    case "reload firewall":
      // See "Reboots and firewall reloads" in docs/reference/networks.md.
      return isTranslated(path, event.node, state) && !hasNatAnchor(state, event.node);
    case "flush conntrack":
      return needsTracking(path, event.node, state);
    default:
      return false;
  }
}

export function usesSwapped({ from, to }: Route): boolean {
  return SWAPPED.some((name) => name === from || name === to);
}

/** Returns the networks whose traffic the flow cache takes on a node. See docs/guides/fast-paths.md. */
export function listCachedNetworks({ encryption, isIsolated, nodes }: State, node: NodeNumber): string[] {
  const { switches, firewall, hasUserRule } = nodes[node];
  // The stateful firewall accepts every valid packet of a bridge. The other one depends on the connection's state.
  if (switches.flow_cache === "off" || firewall === "ct state new") return [];
  const routesDirectly = switches.direct_routing === "on" && encryption === "off";
  const hasTenants = !hasUserRule && (isIsolated || !routesDirectly);
  return [...(routesDirectly ? [] : ["dcos"]), ...(hasTenants ? [TENANT_OVERLAY] : [])];
}

export function hasNatAnchor({ nodes }: State, node: NodeNumber): boolean {
  return nodes[node].switches.protect_tables === "on";
}

/** See "Enable encryption" in the encryption guide: only the encrypted tunnel leads to a node's second address. */
function isMasqueraded({ from, to, isSecondAddress }: Route, { encryption }: State): boolean {
  if (from === "n1" || from === "outside") return false;
  return to === "outside" || (isSecondAddress === true && encryption === "off");
}

function isTranslated(path: Path, node: number, state: State): boolean {
  if (path.via === "published" && findNode(path.to) === node) return true;
  const usesNat = isMasqueraded(path, state) || (usesVip(path) && state.nodes[1].dataPlane !== "socket");
  return usesNat && findNode(path.from) === node;
}

function needsTracking(path: Path, node: number, state: State): boolean {
  const [{ from, to, via, kind }, { nodes, policy }] = [path, state];
  const isClientNode = findNode(from) === node;
  // Only the connection tracking entry holds the address translation.
  if (isTranslated(path, node, state)) return true;
  const usesHostPort = via === "published";
  // See "Starts and failures" in the policy guide. The agent restores the direction only between two overlay addresses.
  const isReversed = kind === "push" && (to === "n2" || usesHostPort);
  if (isReversed && isClientNode && from === "web" && policy !== "none") return true;
  // The host's firewall drops a packet to a client's port unless it belongs to a known connection.
  const isHostClient = via === "layer7" || from === "n1";
  return isHostClient && node === 1 && nodes[1].firewall !== "none";
}

/**
 * See "Reboots and firewall reloads" in docs/reference/networks.md: unprotected tables are absent until the agent
 * restores them.
 */
export function suspendsRules(event: Event, state: State): boolean {
  return event.type === "reload firewall" && !(hasProtectedTables() && hasNatAnchor(state, event.node));
}

/**
 * See "Reboots and firewall reloads" in docs/reference/networks.md. Until the agent restores masquerading, the server's
 * rules see the real client, and admit it if the policy allows that client.
 */
export function suspendsMasquerading(route: Route, { event, state }: Step): boolean {
  if (event.type !== "reload firewall" || findNode(route.from) !== event.node) return false;
  const { isSecondAddress: _, ...unmasqueraded } = route;
  return !isAllowed(route, state) && isAllowed(unmasqueraded, state);
}

function usesVip({ via }: Pick<Route, "via">): boolean {
  return via === "vip" || via === "vip with host port";
}

function isTenant(place: Place): boolean {
  return place === "tenant1" || place === "tenant2";
}

// The places of the combination test, and the routes between them.

export const NODES = [1, 2] as const;
export type NodeNumber = (typeof NODES)[number];
export type Family = 4 | 6;

export const FRAMEWORK = "shop";
/** The overlay whose isolation the test switches. */
export const TENANT_OVERLAY = "shut";
export const TENANT_RANGES = { 4: "10.91.0.0/16", 6: "fd00:91::/64" } as const;

/** `web` and `near` share a bridge. `db` has a virtual IP, a published port and a layer 7 route. */
export const CONTAINERS = {
  web: { node: 1, overlay: "dcos" },
  near: { node: 1, overlay: "dcos" },
  db: { node: 2, overlay: "dcos" },
  tenant1: { node: 1, overlay: TENANT_OVERLAY },
  tenant2: { node: 2, overlay: TENANT_OVERLAY },
} as const;
export type ContainerName = keyof typeof CONTAINERS;
/** These containers can take each other's addresses, and the policies give them different rights. */
export const SWAPPED = ["web", "near"] as const;
export const CONTAINER_NAMES = Object.keys(CONTAINERS) as ContainerName[];
/** `outside` is a machine on the underlay that is not a node. */
export type Place = ContainerName | "n1" | "n2" | "outside";

/**
 * Every place listens on the first three ports, so that a refusal always comes from a rule. `published` leads to the
 * port `service` of `db`. Its port `internal` has no host port, and no policy allows `unlisted`.
 */
export const PORTS = { service: 7000, internal: 7001, unlisted: 7002, published: 8000, layer7: 10_000 } as const;
export const VIPS = { 4: "11.9.9.9", 6: "fd02::9" } as const;
export const SECOND_ADDRESS = { 4: "10.77.0.102", 6: "fd77::102" } as const;

export interface Route {
  readonly from: Place;
  readonly to: Place;
  /** By default, the client connects to the server's own address. The load balancer of `layer7` runs on n1. */
  readonly via?: "vip" | "vip with host port" | "published" | "layer7" | "unlisted port";
  /** The client uses the second address of n2. */
  readonly isSecondAddress?: true;
}

export const ROUTES: readonly Route[] = [
  { from: "web", to: "near" },
  { from: "near", to: "web" },
  { from: "web", to: "db" },
  { from: "near", to: "db" },
  { from: "n1", to: "db" },
  { from: "web", to: "db", via: "unlisted port" },
  { from: "web", to: "db", via: "vip" },
  { from: "near", to: "db", via: "vip" },
  { from: "n1", to: "db", via: "vip" },
  { from: "web", to: "db", via: "vip with host port" },
  { from: "n1", to: "db", via: "vip with host port" },
  { from: "web", to: "db", via: "published" },
  { from: "near", to: "db", via: "published" },
  { from: "n1", to: "db", via: "published" },
  { from: "outside", to: "db", via: "published" },
  { from: "web", to: "db", via: "published", isSecondAddress: true },
  { from: "outside", to: "db", via: "published", isSecondAddress: true },
  { from: "web", to: "n2" },
  { from: "web", to: "n2", isSecondAddress: true },
  { from: "web", to: "outside" },
  { from: "n1", to: "db", via: "layer7" },
  { from: "outside", to: "db", via: "layer7" },
  { from: "tenant1", to: "tenant2" },
  { from: "tenant1", to: "near" },
  { from: "near", to: "tenant2" },
  { from: "tenant2", to: "outside" },
];

function isContainer(place: Place): place is ContainerName {
  return place in CONTAINERS;
}

/** Returns the node on which a place is, or undefined for the outside machine. */
export function findNode(place: Place): NodeNumber | undefined {
  if (isContainer(place)) return CONTAINERS[place].node;
  return NODES.find((node) => place === `n${node}`);
}

export function getNodeAddress(node: NodeNumber, family: Family): string {
  return family === 4 ? `10.77.0.${node}` : `fd77::${node}`;
}

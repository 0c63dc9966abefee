import { formatIp, formatPrefix } from "../../lib/address.ts";
import type { FdbEntry, Neighbor, Operation, Route } from "../kernel.ts";
import { encodeLinkAdd, encodeLinkDelete, encodeLinkSet, encodePortSet } from "../links/link.ts";
import { encodeVlanAdd, encodeVlanDelete } from "../links/vlan.ts";
import { encodeAddressMessage } from "../routing/address.ts";
import { encodeFdbMessage, encodeNeighborMessage } from "../routing/neighbor.ts";
import { encodeRouteMessage, RT_TABLE_MAIN } from "../routing/route.ts";
import { encodeRuleMessage } from "../routing/rule.ts";

/** The link properties needed to encode an operation. */
export interface ResolvedLink {
  readonly index: number;
  /** A bridge's own VLANs are configured separately from its ports' VLANs. */
  readonly bridge: boolean;
}

/** Encodes an operation as a netlink message with sequence number 0. `resolve` looks up a link by name or throws. */
export function encodeOperation(operation: Operation, resolve: (dev: string) => ResolvedLink): Uint8Array {
  switch (operation.do) {
    case "link.add":
      return encodeLinkAdd(operation.link);
    case "link.set":
      return encodeLinkSet(resolve(operation.dev).index, operation.set, masterIndex(operation.set.master, resolve));
    case "link.delete":
      return encodeLinkDelete(operation.dev);
    case "port.set":
      return encodePortSet(resolve(operation.dev).index, operation.set);
    case "vlan.add":
      return encodeVlanAdd(resolve(operation.dev).index, operation, resolve(operation.dev).bridge);
    case "vlan.delete":
      return encodeVlanDelete(resolve(operation.dev).index, operation.vid, resolve(operation.dev).bridge);
    case "address.add":
    case "address.replace":
    case "address.delete":
      return encodeAddressMessage(verbOf(operation.do), resolve(operation.address.dev).index, operation.address);
    case "route.add":
    case "route.append":
    case "route.replace":
    case "route.delete":
      return encodeRouteMessage(verbOf(operation.do), operation.route, routeDev(operation.route, resolve));
    case "rule.add":
    case "rule.delete":
      return encodeRuleMessage(verbOf(operation.do), operation.rule);
    case "neighbor.add":
    case "neighbor.replace":
    case "neighbor.delete":
      return encodeNeighborMessage(verbOf(operation.do), resolve(operation.neighbor.dev).index, operation.neighbor);
    case "fdb.add":
    case "fdb.append":
    case "fdb.replace":
    case "fdb.delete":
      return encodeFdbMessage(verbOf(operation.do), resolve(operation.entry.dev).index, operation.entry);
  }
}

/** Extracts the typed verb from an operation name: `address.add` yields `add`. */
function verbOf<Verb extends string>(name: `${string}.${Verb}`): Verb {
  return name.slice(name.indexOf(".") + 1) as Verb;
}

function masterIndex(master: string | null | undefined, resolve: (dev: string) => ResolvedLink): number | undefined {
  if (master === undefined) return undefined;
  return master === null ? 0 : resolve(master).index;
}

function routeDev(route: Route, resolve: (dev: string) => ResolvedLink): number | undefined {
  return route.dev === undefined ? undefined : resolve(route.dev).index;
}

/** Describes an operation in the style of `ip` and `bridge`, for errors, logs and plans. */
export function describeOperation(operation: Operation): string {
  switch (operation.do) {
    case "link.add":
      return `add ${operation.link.kind} link ${operation.link.name}${describePeer(operation.link)}`;
    case "link.set":
      return `set link ${operation.dev} ${describeSettings(operation.set)}`;
    case "link.delete":
      return `delete link ${operation.dev}`;
    case "port.set":
      return `set bridge port ${operation.dev} ${describeSettings(operation.set)}`;
    case "vlan.add":
    case "vlan.delete":
      return `${verbOf(operation.do)} vlan ${operation.vid} dev ${operation.dev}`;
    case "address.add":
    case "address.replace":
    case "address.delete":
      return `${verbOf(operation.do)} address ${formatPrefix(operation.address.address)} dev ${operation.address.dev}`;
    case "route.add":
    case "route.append":
    case "route.replace":
    case "route.delete":
      return `${verbOf(operation.do)} route ${describeRoute(operation.route)}`;
    case "rule.add":
    case "rule.delete": {
      const { from, to, mark, table } = operation.rule;
      const selector = `from ${from ? formatPrefix(from) : "all"}${to ? ` to ${formatPrefix(to)}` : ""}`;
      return `${verbOf(operation.do)} rule ${selector}${mark === undefined ? "" : ` fwmark 0x${mark.toString(16)}`} lookup ${table}`;
    }
    case "neighbor.add":
    case "neighbor.replace":
      return `${verbOf(operation.do)} neighbor ${describeNeighbor(operation.neighbor)}`;
    case "neighbor.delete":
      return `delete neighbor ${formatIp(operation.neighbor.ip)} dev ${operation.neighbor.dev}`;
    case "fdb.add":
    case "fdb.append":
    case "fdb.replace":
    case "fdb.delete":
      return `${verbOf(operation.do)} fdb ${describeFdb(operation.entry)}`;
  }
}

function describePeer(link: Extract<Operation, { do: "link.add" }>["link"]): string {
  if (link.kind !== "veth") return "";
  return ` peer ${link.peer.name}${link.peer.netns === undefined ? "" : ` in ${link.peer.netns.path}`}`;
}

function describeNeighbor({ ip, mac, dev }: Neighbor): string {
  return `${formatIp(ip)} lladdr ${mac} dev ${dev}`;
}

function describeFdb({ mac, dev, remote }: FdbEntry): string {
  return `${mac} dev ${dev} dst ${formatIp(remote)}`;
}

/** Formats a route like `ip route`. */
export function describeRoute({ dst, gateway, dev, table, local, unreachable, throws }: Route): string {
  const via = gateway === undefined ? "" : ` via ${formatIp(gateway)}`;
  const tableSuffix = table === undefined || table === RT_TABLE_MAIN ? "" : ` table ${table}`;
  const type = `${local === true ? "local " : ""}${unreachable === true ? "unreachable " : ""}${throws ? "throw " : ""}`;
  return `${type}${formatPrefix(dst)}${via}${dev === undefined ? "" : ` dev ${dev}`}${tableSuffix}`;
}

function describeSettings(set: object): string {
  return Object.entries(set)
    .map(([key, value]) => `${key} ${typeof value === "object" && value !== null ? "given" : String(value)}`)
    .join(" ");
}

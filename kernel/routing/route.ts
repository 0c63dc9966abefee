import { type Ip, ipBytes, ipFromBytes } from "../../lib/address.ts";
import type { Route, Scope } from "../kernel.ts";
import {
  type Attributes,
  MessageWriter,
  malformedReplyError,
  readAttributes,
  readU8,
  readU16,
  readU32,
} from "../netlink/attribute.ts";
import {
  type Message,
  NLM_F_APPEND,
  NLM_F_CREATE,
  NLM_F_EXCL,
  NLM_F_REPLACE,
  NLM_F_REQUEST,
} from "../netlink/netlink.ts";
import { AF, SCOPE_NUMBER, scopeName } from "./address.ts";

/** Constants from linux/rtnetlink.h. */
export const RTM_NEWROUTE = 24;
const RTM_DELROUTE = 25;
const RTM_GETROUTE = 26;
const RTA_DST = 1;
const RTA_OIF = 4;
const RTA_GATEWAY = 5;
const RTA_PRIORITY = 6;
const RTA_PREFSRC = 7;
const RTA_METRICS = 8;
const RTA_MULTIPATH = 9;
const RTA_TABLE = 15;
const RTAX_LOCK = 1;
const RTAX_MTU = 2;
const RTAX_ADVMSS = 8;
const RTN_UNICAST = 1;
const RTN_LOCAL = 2;
const RTN_UNREACHABLE = 7;
const RTN_THROW = 9;
const RTM_F_CLONED = 0x200;
const RTPROT_UNSPEC = 0;
const RTPROT_KERNEL = 2;
const RTPROT_BOOT = 3;
/** The default routing table (linux/rtnetlink.h). */
export const RT_TABLE_MAIN = 254;
const RT_SCOPE_NOWHERE = 255;
const RTNH_F_ONLINK = 4;
const RTMSG_LENGTH = 12;
const RTNEXTHOP_LENGTH = 8;
/** The default metric of IPv6 routes (IP6_RT_PRIO_USER). */
const IPV6_PRIORITY = 1024;

const VERB_FLAGS = {
  add: NLM_F_CREATE | NLM_F_EXCL,
  append: NLM_F_CREATE | NLM_F_APPEND,
  replace: NLM_F_CREATE | NLM_F_REPLACE,
  delete: 0,
} as const;

/** Encodes `ip route add|append|replace|delete`. `index` identifies the egress link, if any. */
export function encodeRouteMessage(verb: keyof typeof VERB_FLAGS, route: Route, index: number | undefined): Uint8Array {
  const { dst, gateway, source } = route;
  const table = route.table ?? RT_TABLE_MAIN;
  const removing = verb === "delete";
  const writer = new MessageWriter(removing ? RTM_DELROUTE : RTM_NEWROUTE, NLM_F_REQUEST | VERB_FLAGS[verb]);
  writer
    .u8(AF[dst.ip.family])
    .u8(dst.length)
    .u8(0)
    .u8(0)
    .u8(table < 256 ? table : 0)
    .u8(route.protocol ?? (removing ? 0 : RTPROT_BOOT))
    .u8(removing && route.scope === undefined ? RT_SCOPE_NOWHERE : scopeNumber(routeScope(route)))
    .u8(routeType(route))
    .u32(route.onlink === true ? RTNH_F_ONLINK : 0);
  if (dst.length > 0) writer.attribute(RTA_DST, ipBytes(dst.ip));
  if (gateway !== undefined) writer.attribute(RTA_GATEWAY, ipBytes(gateway));
  if (source !== undefined) writer.attribute(RTA_PREFSRC, ipBytes(source));
  if (route.priority !== undefined) writer.attributeU32(RTA_PRIORITY, route.priority);
  if (index !== undefined) writer.attributeU32(RTA_OIF, index);
  if (table >= 256) writer.attributeU32(RTA_TABLE, table);
  if (route.mtu !== undefined || route.advmss !== undefined)
    writer.nest(RTA_METRICS, (metrics) => writeRouteMetrics(metrics, route));
  return writer.finish();
}

function writeRouteMetrics(writer: MessageWriter, { mtu, lockedMtu, advmss }: Route): void {
  if (lockedMtu === true) writer.attributeU32(RTAX_LOCK, 1 << RTAX_MTU);
  if (mtu !== undefined) writer.attributeU32(RTAX_MTU, mtu);
  if (advmss !== undefined) writer.attributeU32(RTAX_ADVMSS, advmss);
}

type RouteKind = Pick<Route, "local" | "unreachable" | "throws">;

/** Returns the RTN_* value. */
export function routeType({ local, unreachable, throws }: RouteKind): number {
  if (throws === true) return RTN_THROW;
  if (unreachable === true) return RTN_UNREACHABLE;
  return local === true ? RTN_LOCAL : RTN_UNICAST;
}

function scopeNumber(scope: Scope | number): number {
  return typeof scope === "number" ? scope : SCOPE_NUMBER[scope];
}

/** IPv4 routes without a gateway need link scope. IPv6 routes have no scope. */
function routeScope(route: Route): Scope | number {
  if (route.scope !== undefined) return route.scope;
  if (route.unreachable === true || route.throws === true) return "global";
  if (route.local === true && route.dst.ip.family === 4) return "host";
  return route.gateway === undefined && route.dst.ip.family === 4 ? "link" : "global";
}

/** Encodes `ip route show table …` for one family, optionally filtered by egress link. */
export function encodeRouteDump(family: 4 | 6, table: number, index: number | undefined, kind: RouteKind): Uint8Array {
  const writer = new MessageWriter(RTM_GETROUTE, NLM_F_REQUEST);
  writer.u8(AF[family]).u8(0).u8(0).u8(0).u8(0).u8(0).u8(0).u8(routeType(kind)).u32(0);
  writer.attributeU32(RTA_TABLE, table);
  if (index !== undefined) writer.attributeU32(RTA_OIF, index);
  return writer.finish();
}

type NextHop = Pick<Route, "gateway" | "onlink"> & { readonly index: number | undefined };

/**
 * Decodes an RTM_NEWROUTE message into one route per next hop. IPv6 merges appended gateway routes into a multipath
 * route. Returns only the types of {@link Route}, excluding the kernel's own routes for local addresses.
 */
export function decodeRoutes({ payload }: Message): (Omit<Route, "dev"> & NextHop)[] {
  const family = readU8(payload, 0);
  if (family !== AF[4] && family !== AF[6]) return [];
  // Without strict checking, dumps include cached routes, which copy the protocol and link of their parent route.
  if ((readU32(payload, 8) & RTM_F_CLONED) !== 0) return [];
  const kind = decodeKind(family, readU8(payload, 7), readU8(payload, 5));
  if (kind === undefined) return [];
  const attributes = readAttributes(payload, RTMSG_LENGTH);
  const addressBytes = family === AF[4] ? 4 : 16;
  const dst = ipFromBytes(attributes.get(RTA_DST) ?? new Uint8Array(addressBytes));
  const source = ipAt(attributes, RTA_PREFSRC);
  const priority = numberAt(attributes, RTA_PRIORITY);
  const metrics = attributes.get(RTA_METRICS);
  const limits = metrics === undefined ? undefined : readAttributes(metrics);
  const mtu = limits && numberAt(limits, RTAX_MTU);
  const advmss = limits && numberAt(limits, RTAX_ADVMSS);
  const common = {
    dst: { ip: dst, length: readU8(payload, 1) },
    table: numberAt(attributes, RTA_TABLE) ?? readU8(payload, 4),
    protocol: readU8(payload, 5),
    scope: scopeName(readU8(payload, 6)),
    ...kind,
    ...(source === undefined ? {} : { source }),
    ...(priority === undefined || (family === AF[6] && priority === IPV6_PRIORITY) ? {} : { priority }),
    ...(mtu === undefined ? {} : { mtu }),
    ...(advmss === undefined ? {} : { advmss }),
  };
  // IPv6 reports the loopback interface as the link of an unreachable or throw route.
  if (kind.unreachable || kind.throws) return [{ ...common, index: undefined, onlink: false }];
  const multipath = attributes.get(RTA_MULTIPATH);
  const single = () => [decodeNextHop(numberAt(attributes, RTA_OIF), readU32(payload, 8), attributes)];
  return (multipath === undefined ? single() : decodeMultipath(multipath)).map((hop) => ({ ...common, ...hop }));
}

export function readRouteProtocol({ payload }: Message): number {
  return readU8(payload, 5);
}

function decodeKind(family: number, type: number, protocol: number): RouteKind | undefined {
  if (type === RTN_UNICAST) return {};
  if (isKernelRoute(family, protocol)) return undefined;
  if (type === RTN_THROW) return { throws: true };
  if (type === RTN_LOCAL) return { local: true };
  return type === RTN_UNREACHABLE ? { unreachable: true } : undefined;
}

/** Older kernels set no protocol on the local routes of IPv6 addresses. An added IPv6 route always has a protocol. */
function isKernelRoute(family: number, protocol: number): boolean {
  return protocol === RTPROT_KERNEL || (family === AF[6] && protocol === RTPROT_UNSPEC);
}

function decodeNextHop(index: number | undefined, flags: number, attributes: Attributes): NextHop {
  const gateway = ipAt(attributes, RTA_GATEWAY);
  return { index, onlink: (flags & RTNH_F_ONLINK) !== 0, ...(gateway === undefined ? {} : { gateway }) };
}

/** Decodes a sequence of struct rtnexthop: length, flags, weight, link index and attributes. */
function decodeMultipath(bytes: Uint8Array): NextHop[] {
  const hops: NextHop[] = [];
  for (let offset = 0; offset + RTNEXTHOP_LENGTH <= bytes.length;) {
    const length = readU16(bytes, offset);
    if (length < RTNEXTHOP_LENGTH || offset + length > bytes.length)
      throw malformedReplyError(`invalid next hop length ${length}`);
    const hop = bytes.subarray(offset, offset + length);
    hops.push(decodeNextHop(readU32(hop, 4), readU8(hop, 2), readAttributes(hop, RTNEXTHOP_LENGTH)));
    offset += (length + 3) & ~3;
  }
  return hops;
}

function ipAt(attributes: Attributes, type: number): Ip | undefined {
  const bytes = attributes.get(type);
  return bytes === undefined ? undefined : ipFromBytes(bytes);
}

function numberAt(attributes: Attributes, type: number): number | undefined {
  const bytes = attributes.get(type);
  return bytes === undefined ? undefined : readU32(bytes);
}

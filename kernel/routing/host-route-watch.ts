import { VIP_ROUTE_PROTOCOL } from "../../lib/dcos/names.ts";
import type { Watch } from "../kernel.ts";
import { decodeLink, RTM_DELLINK, RTM_NEWLINK } from "../links/link.ts";
import { readU8 } from "../netlink/attribute.ts";
import { type Message, NETLINK_ROUTE, Netlink, NLM_F_REPLACE } from "../netlink/netlink.ts";
import { AF_INET } from "../sockets/socket.ts";
import { RT_TABLE_MAIN, RTM_NEWROUTE, readRouteProtocol } from "./route.ts";

/** Multicast groups for links, IPv4 routes and IPv6 routes. Group n is bit n − 1 (linux/rtnetlink.h, RTNLGRP_*). */
const GROUPS = 0x1 | 0x40 | 0x400;
const IPV4_BITS = 32;
const IPV6_BITS = 128;

/**
 * Implements `Kernel.watchHostRoutes` in the current namespace. Reports changes to host routes (/32 and /128) on every
 * link, not only on `dev`, because the notification for a replaced route names only the new link.
 */
export function openHostRouteWatch(dev: string): Watch {
  const socket = Netlink.open(NETLINK_ROUTE, GROUPS);
  return {
    changed: () => socket.drain((message) => isRelevantChange(dev, message)),
    close: () => socket.close(),
  };
}

/** Every new service adds such a route. It displaces nothing, so no check needs to read the kernel again. */
export function isNewVipRoute(message: Message): boolean {
  const isAdded = message.type === RTM_NEWROUTE && (message.flags & NLM_F_REPLACE) === 0;
  return isAdded && readRouteProtocol(message) === VIP_ROUTE_PROTOCOL && readU8(message.payload, 4) === RT_TABLE_MAIN;
}

/** In struct rtmsg, byte 0 is the family, byte 1 the prefix length and byte 4 the table ID (if below 256). */
function isRelevantChange(dev: string, message: Message): boolean {
  if (message.type === RTM_NEWLINK || message.type === RTM_DELLINK) return decodeLink(message).name === dev;
  if (readU8(message.payload, 4) !== RT_TABLE_MAIN || isNewVipRoute(message)) return false;
  return readU8(message.payload, 1) === (readU8(message.payload, 0) === AF_INET ? IPV4_BITS : IPV6_BITS);
}

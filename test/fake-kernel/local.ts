import { contains, equalIp, type Ip, lastAddress } from "../../lib/address.ts";
import type { FakeLink, FakeStack } from "./state.ts";

const IPV6_MTU_MIN = 1280;

/** IPv6 requires an MTU of at least 1280 (RFC 8200 section 5). Linux disables it on links with a smaller MTU. */
export function hasIpv6(link: FakeLink): boolean {
  return link.mtu >= IPV6_MTU_MIN;
}

/** True for an address of this namespace. */
export function isLocal(stack: FakeStack, ip: Ip): boolean {
  return stack.addresses.some(({ address }) => equalIp(address.ip, ip));
}

/** Reports whether `ip` is the broadcast address of a connected IPv4 subnet, optionally on one link only. */
export function isBroadcast(stack: FakeStack, ip: Ip, through?: FakeLink): boolean {
  return stack.addresses.some(
    ({ link, address }) =>
      (through === undefined || link === through) &&
      ip.family === 4 &&
      link.up &&
      address.length < 31 &&
      contains(address, ip) &&
      equalIp(lastAddress(address), ip),
  );
}

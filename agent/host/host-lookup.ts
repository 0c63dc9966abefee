import { lookUpSourceAddress } from "../../cluster/membership/own-address.ts";
import { contains, formatIp, type Ip, parsePrefix, tryParseIp } from "../../lib/address.ts";
import { systemClock } from "../../lib/clock.ts";
import { messageOf, NetError } from "../../lib/error.ts";
import { withTimeLimit } from "../../lib/scheduling/time-limit.ts";
import type { Config } from "../config/config.ts";
import { type Contributors, ExtensionPoint } from "../extension-point.ts";

const LOOKUP_TIMEOUT_MS = 15_000;
const MAX_ADDRESSES = 16;
/**
 * Addresses to discard from lookup results. Debian maps a host's own name to 127.0.1.1, and a link-local address is
 * unusable without its interface.
 */
const LOCAL_RANGES = ["127.0.0.0/8", "::1/128", "fe80::/10"].map(parsePrefix);

/** Resolvers to try before the system's. An empty result means that the resolver does not apply. */
export const HOST_RESOLVERS = new ExtensionPoint<(config: Config, hostname: string) => Promise<string[]>>();

export type LookupHost = { readonly config: Config; readonly features: Contributors };

/**
 * Resolves the hostname of another node, even while this node's DNS server is down. All returned addresses belong to
 * one address family. The result is empty if the name has only loopback or link-local addresses. Throws a NetError
 * `unavailable` if the lookup fails.
 */
export async function lookUpHost(host: LookupHost, hostname: string): Promise<string[]> {
  try {
    const timeOut = () => Promise.reject(new Error("the lookup timed out"));
    const found = await withTimeLimit(LOOKUP_TIMEOUT_MS, lookUpAll(host, hostname), systemClock, timeOut);
    const remote = [...new Set(found)]
      .flatMap((text) => tryParseIp(text) ?? [])
      .filter((ip) => !LOCAL_RANGES.some((range) => contains(range, ip)));
    return (await selectFamily(remote, host.config)).slice(0, MAX_ADDRESSES);
  } catch (cause) {
    const remedy = "check the hostname, or use an IP address";
    throw new NetError("unavailable", { tried: `resolve ${hostname}`, reason: messageOf(cause), remedy, cause });
  }
}

async function lookUpAll({ config, features }: LookupHost, hostname: string): Promise<string[]> {
  for (const resolve of HOST_RESOLVERS.list(features)) {
    const direct = await resolve(config, hostname);
    if (direct.length > 0) return direct;
  }
  // Unlike Bun's default resolver, libc follows nsswitch.conf and rereads a changed resolv.conf.
  return (await Bun.dns.lookup(hostname, { backend: "libc" })).map(({ address }) => address);
}

/** Prefers IPv4, unless this node advertises an IPv6 address or has a route only to the IPv6 address. */
async function selectFamily(addresses: readonly Ip[], { advertise_address }: Config): Promise<string[]> {
  const v4 = addresses.filter(({ family }) => family === 4).map(formatIp);
  const v6 = addresses.filter(({ family }) => family === 6).map(formatIp);
  if (v4[0] === undefined || v6[0] === undefined) return [...v4, ...v6];
  if (advertise_address !== "") return tryParseIp(advertise_address)?.family === 6 ? v6 : v4;
  const [source4, source6] = await Promise.all([v4[0], v6[0]].map(lookUpSourceAddress));
  return source4 === undefined && source6 !== undefined ? v6 : v4;
}

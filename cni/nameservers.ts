import type { Ip } from "../lib/address.ts";
import type { Result } from "./result.ts";

/** Resolver libraries ignore further servers. */
export const MAX_NAMESERVERS = 3;

/** Returns the servers in the address families that the container has. */
export function selectReachableServers(servers: readonly Ip[], { ips }: Result): Ip[] {
  return servers.filter(({ family }) => ips.some(({ address }) => address.ip.family === family));
}

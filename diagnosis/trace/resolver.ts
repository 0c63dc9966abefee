import { RCODE } from "../../dns/codes.ts";
import type { Endpoint } from "../../dns/endpoint.ts";
import { parseName } from "../../dns/name.ts";
import {
  applySearchList,
  MAX_SERVERS,
  parseResolvConf,
  RESOLVER_PORT,
  searchHostsFile,
} from "../../dns/resolv-conf.ts";
import { type Family, type Ip, parseIp, tryParseIp } from "../../lib/address.ts";
import type { DnsQuestion, DnsResult } from "./dns-query.ts";

/** glibc's limits. */
const MAX_NDOTS = 15;
const MAX_SEARCH_DOMAINS = 32;

export interface ResolverConfig {
  readonly hosts: string;
  readonly servers: readonly Endpoint[];
  readonly search: readonly string[];
  readonly ndots: number;
  /** The option `use-vc`. */
  readonly isTcpOnly: boolean;
}

/** One query that was sent. */
export interface DnsAttempt extends DnsResult {
  readonly server: Endpoint;
  readonly protocol: "tcp" | "udp";
  readonly question: DnsQuestion;
}

export type SendQuery = (server: Endpoint, protocol: "tcp" | "udp", question: DnsQuestion) => Promise<DnsResult>;

export interface Lookup {
  readonly addresses: readonly Ip[];
  /** In order. Empty if the hosts file lists the name, or if the name is invalid. */
  readonly attempts: readonly DnsAttempt[];
}

export function parseResolverConfig(resolvConf: string, hosts: string): ResolverConfig {
  const { servers, search, options } = parseResolvConf(resolvConf);
  const addresses = servers.flatMap((text) => tryParseIp(text) ?? []).slice(0, MAX_SERVERS);
  const ndots = options.findLast((option) => /^ndots:\d+$/.test(option))?.slice("ndots:".length);
  return {
    hosts,
    // Without a name server, resolvers use the loopback address.
    servers: (addresses.length > 0 ? addresses : [parseIp("127.0.0.1")]).map((ip) => ({ ip, port: RESOLVER_PORT })),
    search: search.filter((domain) => domain !== ".").slice(0, MAX_SEARCH_DOMAINS),
    ndots: Math.min(Number(ndots ?? 1), MAX_NDOTS),
    isTcpOnly: options.includes("use-vc"),
  };
}

/**
 * Resolves a name as glibc does: the hosts file first, then each name of the search list at each server. The result has
 * the addresses of all `families`, in that order.
 */
export async function lookUp(
  config: ResolverConfig,
  hostname: string,
  families: readonly Family[],
  send: SendQuery,
): Promise<Lookup> {
  const listed = searchHostsFile(config.hosts, hostname).flatMap((text) => tryParseIp(text) ?? []);
  const usable = families.flatMap((family) => listed.filter((ip) => ip.family === family));
  if (usable.length > 0) return { addresses: usable, attempts: [] };
  const attempts: DnsAttempt[] = [];
  for (const name of applySearchList(hostname, config.search, config.ndots).flatMap((each) => parseName(each) || [])) {
    const responses = await queryFamilies(config, name, families, { send, attempts });
    const addresses = responses.flatMap((response) => response.addresses ?? []);
    if (addresses.length > 0) return { addresses, attempts };
    // SERVFAIL moves on to the next search domain, but silence ends the lookup.
    if (responses.length === 0) break;
  }
  return { addresses: [], attempts };
}

interface Session {
  readonly send: SendQuery;
  readonly attempts: DnsAttempt[];
}

/** Returns true if the server stated that the name has no address. */
export function isNegative({ rcode }: DnsResult): boolean {
  return rcode === RCODE.NOERROR || rcode === RCODE.NXDOMAIN;
}

async function queryFamilies(config: ResolverConfig, name: string, families: readonly Family[], session: Session) {
  const responses: DnsAttempt[] = [];
  for (const family of families) {
    const response = await queryServers(config, { name, family }, session);
    if (response !== undefined) responses.push(response);
    if (response?.rcode !== RCODE.NOERROR) break;
  }
  return responses;
}

/** Returns the first conclusive response, or else the last response. Returns undefined if no server responded. */
async function queryServers({ servers, isTcpOnly }: ResolverConfig, question: DnsQuestion, session: Session) {
  const query = async (server: Endpoint, protocol: "tcp" | "udp"): Promise<DnsAttempt> => {
    const attempt = { server, protocol, question, ...(await session.send(server, protocol, question)) };
    session.attempts.push(attempt);
    return attempt.result === "truncated" ? query(server, "tcp") : attempt;
  };
  let response: DnsAttempt | undefined;
  for (const server of servers) {
    const attempt = await query(server, isTcpOnly ? "tcp" : "udp");
    if (isNegative(attempt)) return attempt;
    if (attempt.rcode !== undefined) response = attempt;
  }
  return response;
}

import { formatIp, type Ip } from "../lib/address.ts";
import { formatEndpoint } from "../lib/net/endpoint.ts";
import { type Endpoint, tryParseScopedUpstream } from "./endpoint.ts";
import { DEFAULT_POLICY, type QueryPolicy } from "./forward/policy.ts";

/** resolv.conf cannot specify a port. */
export const RESOLVER_PORT = 53;
// This marker identifies the files that dcos-net has written, so it must never change.
const OWNERSHIP_MARKER = "# Written by dcos-net;";
/** Resolvers ignore further name servers (MAXNS in glibc and musl). */
export const MAX_SERVERS = 3;
/** glibc caps these options silently. */
const MAX_OPTION_VALUES = { timeout: 30, attempts: 5 } as const;

/** The relevant directives of resolv.conf(5). */
export interface ResolvConf {
  /** Addresses as written, possibly with a zone ID (`fe80::1%eth0`). */
  readonly servers: readonly string[];
  readonly search: readonly string[];
  readonly options: readonly string[];
  readonly sortlist: readonly string[];
}

/**
 * Parses resolv.conf as glibc does. Keywords must start a line, and the last `search` or `domain` wins. Comments and
 * unknown keywords are ignored.
 */
export function parseResolvConf(text: string): ResolvConf {
  const servers: string[] = [];
  const options: string[] = [];
  const sortlist: string[] = [];
  let search: readonly string[] = [];
  for (const line of text.split("\n")) {
    const [keyword = "", ...values] = line.trimEnd().split(/[ \t]+/);
    if (keyword === "nameserver") servers.push(...values.slice(0, 1));
    else if (keyword === "search") search = values;
    else if (keyword === "domain") search = values.slice(0, 1);
    else if (keyword === "options") options.push(...values);
    else if (keyword === "sortlist") sortlist.push(...values);
  }
  return { servers, search, options, sortlist };
}

/** Returns the names to query, in the order of resolv.conf(5). `ndots` is the value of that option. */
export function applySearchList(hostname: string, search: readonly string[], ndots = 1): string[] {
  if (hostname.endsWith(".")) return [hostname];
  const qualified = search.map((domain) => `${hostname}.${domain}`);
  return hostname.split(".").length > ndots ? [hostname, ...qualified] : [...qualified, hostname];
}

/** Returns the addresses that the content of a hosts(5) file lists for a name. */
export function searchHostsFile(text: string, hostname: string): string[] {
  return text.split("\n").flatMap((line) => {
    const [address = "", ...names] = line.replace(/#.*/, "").trim().toLowerCase().split(/\s+/);
    return names.includes(hostname.toLowerCase()) ? address : [];
  });
}

/** Returns true if the file starts with the ownership marker, even if the rest was edited. */
export function isOwnResolvConf(text: string): boolean {
  return text.startsWith(OWNERSHIP_MARKER);
}

export interface OwnResolvConf {
  /** Name server addresses in order of preference. */
  readonly servers: readonly Ip[];
  /** Domains to prepend to the original search list. Duplicates are removed. */
  readonly search: readonly string[];
  /** The original configuration, whose search list, options and sort list are preserved. */
  readonly before: ResolvConf;
}

/**
 * Renders a resolv.conf that lists only this server. musl queries all servers in parallel and would accept another
 * server's NXDOMAIN for a cluster name.
 */
export function renderResolvConf({ servers, search, before }: OwnResolvConf): string {
  const domains = [...new Set([...search, ...before.search])];
  return [
    `${OWNERSHIP_MARKER} \`dcos-net dns resolvconf --restore\` brings back what was here before.`,
    ...servers.slice(0, MAX_SERVERS).map((ip) => `nameserver ${formatIp(ip)}`),
    ...(domains.length === 0 ? [] : [`search ${domains.join(" ")}`]),
    ...(before.options.length === 0 ? [] : [`options ${before.options.join(" ")}`]),
    ...(before.sortlist.length === 0 ? [] : [`sortlist ${before.sortlist.join(" ")}`]),
    "",
  ].join("\n");
}

/** Returns up to three distinct name servers to use as upstreams, excluding this server's addresses. */
export function selectUpstreams({ servers }: ResolvConf, own: readonly Ip[]): Endpoint[] {
  const ownAddresses = new Set(own.map(formatIp));
  const foreign = servers
    .flatMap((text) => tryParseScopedUpstream(text) ?? [])
    .filter(({ ip, port }) => port === RESOLVER_PORT && !ownAddresses.has(formatIp(ip)));
  return [...new Map(foreign.map((server) => [formatEndpoint(server), server])).values()].slice(0, MAX_SERVERS);
}

/** Returns the options that describe the host's clients, and that therefore apply to any upstream. */
export function parseTimeouts({ options }: ResolvConf): QueryPolicy {
  const read = (name: keyof typeof MAX_OPTION_VALUES, fallback: number): number => {
    const value = Number.parseInt(
      options.findLast((option) => option.startsWith(`${name}:`))?.slice(name.length + 1) ?? "",
      10,
    );
    return Number.isNaN(value) ? fallback : Math.min(MAX_OPTION_VALUES[name], Math.max(1, value));
  };
  return {
    timeoutMs: 1000 * read("timeout", DEFAULT_POLICY.timeoutMs / 1000),
    attempts: read("attempts", DEFAULT_POLICY.attempts),
  };
}

/** Returns the rules for querying the file's own servers. */
export function parseQueryPolicy(conf: ResolvConf): QueryPolicy {
  return { ...parseTimeouts(conf), rotates: conf.options.includes("rotate"), usesTcp: conf.options.includes("use-vc") };
}

import { formatIp, type Ip, tryParseIp } from "../lib/address.ts";

/** resolv.conf cannot specify a port. */
export const RESOLVER_PORT = 53;
// This marker identifies the files that any release of dcos-net has written, so it must never change.
const OWNERSHIP_MARKER = "# Written by dcos-net;";
/** Resolvers ignore further name servers (MAXNS in glibc and musl). */
export const MAX_SERVERS = 3;
/** The DC/OS defaults: a one-second timeout and three attempts per server. */
const OWN_OPTIONS = ["timeout:1", "attempts:3"];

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
  const overriddenOptions = new Set(OWN_OPTIONS.map(getOptionName));
  const options = [...OWN_OPTIONS, ...before.options.filter((option) => !overriddenOptions.has(getOptionName(option)))];
  return [
    `${OWNERSHIP_MARKER} \`dcos-net dns resolvconf --restore\` brings back what was here before.`,
    ...servers.slice(0, MAX_SERVERS).map((ip) => `nameserver ${formatIp(ip)}`),
    ...(domains.length === 0 ? [] : [`search ${domains.join(" ")}`]),
    `options ${options.join(" ")}`,
    ...(before.sortlist.length === 0 ? [] : [`sortlist ${before.sortlist.join(" ")}`]),
    "",
  ].join("\n");
}

/** Returns up to three distinct name servers to use as upstreams, excluding this server's addresses. */
export function selectUpstreams({ servers }: ResolvConf, own: readonly Ip[]): Ip[] {
  const ownAddresses = new Set(own.map(formatIp));
  const texts = servers.flatMap((text) => {
    const ip = tryParseIp(text);
    return ip === undefined || ownAddresses.has(formatIp(ip)) ? [] : formatIp(ip);
  });
  return [...new Set(texts)].slice(0, MAX_SERVERS).flatMap((text) => tryParseIp(text) ?? []);
}

function getOptionName(option: string): string {
  return option.split(":", 1)[0] ?? "";
}

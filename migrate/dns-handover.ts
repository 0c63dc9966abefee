import { readFileSync } from "node:fs";
import { requestAnyDaemon } from "../api/client.ts";
import { parseResolvConf } from "../dns/resolv-conf.ts";
import type { Config } from "../host/config.ts";
import { parseSocketTable } from "../host/socket-table.ts";
import type { Kernel } from "../kernel/kernel.ts";
import { equalIp, formatIp, type Ip, parseIp } from "../lib/address.ts";
import { isObject } from "../lib/object.ts";

// The migration pauses DNS while it replaces the DNS server. Without a listening server, the kernel rejects queries,
// and a lookup fails as soon as all name servers have rejected it. The pause drops queries instead, which makes clients
// retry. With the DC/OS resolv.conf, a client tries nine times in nine seconds.

const TABLE = "inet dcos_net_migration";
const RESOLV_CONF = "/etc/resolv.conf";
/** Maximum pause as a fraction of the resolver timeout, so that a final retry still succeeds. */
const MAX_PAUSE_FRACTION = 0.8;
const POLL_INTERVAL_MS = 50;
/**
 * The maximum number of virtual IPs to wait for. Once that many are in DNS, the remaining virtual IPs are assumed to be
 * ready too.
 */
const MAX_VIPS = 1000;

type ApiConfig = Pick<Config, "api_address" | "api_port">;
type DnsConfig = Pick<Config, "dns" | "dns_addresses" | "dns_port">;

/** Lists named virtual IPs and ports from the DC/OS daemon or the agent. Returns an empty list if neither responds. */
export async function fetchNamedVips({ api_address: address, api_port: port }: ApiConfig): Promise<string[]> {
  try {
    const { answer: vips } = await requestAnyDaemon({ address, port }, "/v1/vips");
    if (!Array.isArray(vips)) return [];
    return vips.flatMap((entry) => (isObject(entry) && isInDns(entry) ? String(entry["vip"]) : [])).slice(0, MAX_VIPS);
  } catch {
    // The daemon is still starting or has no virtual IPs.
    return [];
  }
}

/**
 * Returns true if a `/v1/vips` entry is a named virtual IP that resolves in DNS. The agent reports `inDns` for each
 * address. The DC/OS daemon does not, so all of its named entries count as resolving.
 */
function isInDns({ vip, addresses }: Readonly<Record<string, unknown>>): boolean {
  if (typeof vip !== "string" || !/^[^:]*[a-z][^:]*:\d+$/i.test(vip)) return false;
  return !Array.isArray(addresses) || addresses.some((each) => isObject(each) && each["inDns"] === true);
}

/**
 * Waits until a DNS server is listening and serves the given virtual IPs, and then unblocks DNS queries. If the server
 * is not ready in time, unblocks the queries just before clients would time out.
 */
export async function waitForDns(
  kernel: Kernel,
  config: ApiConfig & DnsConfig,
  vips: readonly string[],
): Promise<void> {
  const [address] = dnsAddresses(config);
  const deadline = performance.now() + MAX_PAUSE_FRACTION * hostResolverTimeoutMs();
  try {
    while (address !== undefined && performance.now() < deadline) {
      if (isUdpBound(address, config.dns_port)) {
        const known = new Set(await fetchNamedVips(config));
        if (vips.every((vip) => known.has(vip))) return;
      }
      await Bun.sleep(POLL_INTERVAL_MS);
    }
  } finally {
    resumeDns(kernel);
  }
}

/** Returns the agent's DNS listen addresses. */
export function dnsAddresses({ dns, dns_addresses: list }: DnsConfig): Ip[] {
  return dns === "off"
    ? []
    : list
        .split(/[\s,]+/)
        .filter(Boolean)
        .map(parseIp);
}

/** Drops DNS queries to these addresses. The block expires before clients time out, even if this process is killed. */
export function pauseDns(kernel: Kernel, addresses: readonly Ip[]): void {
  const timeout = Math.round(MAX_PAUSE_FRACTION * hostResolverTimeoutMs());
  const commands = ([4, 6] as const).flatMap((family) => {
    const own = addresses.filter((ip) => ip.family === family).map(formatIp);
    if (own.length === 0) return [];
    const key = family === 4 ? "ip" : "ip6";
    const elements = own.map((address) => `${address} timeout ${timeout}ms`).join(", ");
    return [
      `add set ${TABLE} waiting${family} { type ipv${family}_addr ; flags timeout ; elements = { ${elements} } ; }`,
      `add rule ${TABLE} input ${key} daddr @waiting${family} meta l4proto { tcp, udp } th dport 53 drop`,
    ];
  });
  kernel.nftables.run([
    ...buildDeleteTableCommands(),
    `add table ${TABLE}`,
    `add chain ${TABLE} input { type filter hook input priority -200 ; }`,
    ...commands,
  ]);
}

function hostResolverTimeoutMs(): number {
  return resolverTimeoutMs(readFileSync(RESOLV_CONF, "utf8"));
}

/** Returns the total resolver timeout for a resolv.conf, using glibc's algorithm (res_send.c). */
export function resolverTimeoutMs(resolvConf: string): number {
  const { servers, options } = parseResolvConf(resolvConf);
  const option = (name: string, fallback: number) =>
    Number(options.findLast((each) => each.startsWith(`${name}:`))?.slice(name.length + 1) ?? fallback) || fallback;
  const count = Math.min(3, Math.max(1, servers.length));
  const seconds = option("timeout", 5);
  const round = Array.from({ length: count }, (_, index) =>
    index === 0 ? seconds : Math.max(1, Math.floor((seconds * 2 ** index) / count)),
  );
  return 1000 * option("attempts", 2) * round.reduce((sum, each) => sum + each, 0);
}

/** Unblocks DNS queries. Does nothing if they are not blocked. */
function resumeDns(kernel: Kernel): void {
  kernel.nftables.run(buildDeleteTableCommands());
}

/** Returns true if a UDP socket is bound to the address and port, according to /proc/net/udp (proc(5)). */
function isUdpBound(ip: Ip, port: number): boolean {
  const lines = readFileSync(ip.family === 4 ? "/proc/net/udp" : "/proc/net/udp6", "latin1").split("\n");
  return parseSocketTable(lines).some((row) => row.port === port && equalIp(row.ip, ip));
}

/** Adds the table before deleting it, because `delete` fails if the table does not exist. */
function buildDeleteTableCommands(): string[] {
  return [`add table ${TABLE}`, `delete table ${TABLE}`];
}

import { readFileSync } from "node:fs";
import { askAnybody } from "../api/client.ts";
import { parseResolvConf } from "../dns/resolv-conf.ts";
import type { Config } from "../host/config.ts";
import { socketRows } from "../host/socket-table.ts";
import type { Kernel } from "../kernel/kernel.ts";
import { equalIp, formatIp, type Ip, parseIp } from "../lib/address.ts";
import { isObject } from "../lib/object.ts";

// Between the end of one DNS server and the start of the next the kernel refuses queries, and programs take a refusal
// by all servers for an answer. Without any word they ask again: with DC/OS' resolv.conf nine times in nine seconds.

const TABLE = "inet dcos_net_migration";
const RESOLV_CONF = "/etc/resolv.conf";
/** Of the time for which programs ask: a query that waits must still get its answer. */
const SHARE = 0.8;
const POLL_INTERVAL_MS = 50;
/** Entries that are waited for: enough to know that the others are there, too. */
const MAX_VIPS = 1000;

type ApiPlace = Pick<Config, "api_address" | "api_port">;
type DnsPlace = Pick<Config, "dns" | "dns_addresses" | "dns_port">;

/** The named virtual IPs with their ports, as the daemon tells that has the API's place, DC/OS' or ours; none when
 *  nobody does. */
export async function namedVips({ api_address: address, api_port: port }: ApiPlace): Promise<string[]> {
  try {
    const { answer: vips } = await askAnybody({ address, port }, "/v1/vips");
    if (!Array.isArray(vips)) return [];
    return vips
      .flatMap((entry) => (isObject(entry) && isAnswered(entry) ? String(entry["vip"]) : []))
      .slice(0, MAX_VIPS);
  } catch {
    // It has just begun, or has none.
    return [];
  }
}

/** Ours says of each address whether DNS has it; DC/OS' tells of those only that have a name. */
function isAnswered({ vip, addresses }: Readonly<Record<string, unknown>>): boolean {
  if (typeof vip !== "string" || !/^[^:]*[a-z][^:]*:\d+$/i.test(vip)) return false;
  return !Array.isArray(addresses) || addresses.some((each) => isObject(each) && each["inDns"] === true);
}

/** Lets queries through once somebody answers them who knows these virtual IPs, or before programs would give up. */
export async function awaitNames(kernel: Kernel, config: ApiPlace & DnsPlace, vips: readonly string[]): Promise<void> {
  const [address] = dnsAddresses(config);
  const until = performance.now() + SHARE * hostPatienceMs();
  try {
    while (address !== undefined && performance.now() < until) {
      if (isServed(address, config.dns_port)) {
        const known = new Set(await namedVips(config));
        if (vips.every((vip) => known.has(vip))) return;
      }
      await Bun.sleep(POLL_INTERVAL_MS);
    }
  } finally {
    resumeNames(kernel);
  }
}

/** Where our agent answers names. */
export function dnsAddresses({ dns, dns_addresses: list }: DnsPlace): Ip[] {
  return dns === "off"
    ? []
    : list
        .split(/[\s,]+/)
        .filter(Boolean)
        .map(parseIp);
}

/** Lets queries to these addresses wait, for as long as programs do: whoever is to resume them may be killed. */
export function pauseNames(kernel: Kernel, addresses: readonly Ip[]): void {
  const timeout = Math.round(SHARE * hostPatienceMs());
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
    ...removal(),
    `add table ${TABLE}`,
    `add chain ${TABLE} input { type filter hook input priority -200 ; }`,
    ...commands,
  ]);
}

function hostPatienceMs(): number {
  return patienceMs(readFileSync(RESOLV_CONF, "utf8"));
}

/** How long programs ask before they give up, by the file's servers and options, as glibc counts (res_send.c). */
export function patienceMs(resolvConf: string): number {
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

/** Harmless when they don't wait. */
function resumeNames(kernel: Kernel): void {
  kernel.nftables.run(removal());
}

/** True when somebody has the UDP port of an address, as /proc/net/udp tells (proc(5)). */
function isServed(ip: Ip, port: number): boolean {
  const lines = readFileSync(ip.family === 4 ? "/proc/net/udp" : "/proc/net/udp6", "latin1").split("\n");
  return socketRows(lines).some((row) => row.port === port && equalIp(row.ip, ip));
}

/** `delete` alone fails where there is none. */
function removal(): string[] {
  return [`add table ${TABLE}`, `delete table ${TABLE}`];
}

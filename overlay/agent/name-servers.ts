import type { Config } from "../../agent/config/config.ts";
import { formatIp, tryParseIp } from "../../lib/address.ts";
import { splitWords } from "../../lib/words.ts";

/** resolv.conf cannot name another port. */
const DNS_PORT = 53;

/** Lists the canonical addresses of this node's DNS server that a container's resolv.conf can use. */
export function listUsableNameServers(
  config: Pick<Config, "dns" | "dns_port" | "dns_addresses" | "dns_listen_exclude">,
): string[] {
  if (config.dns !== "on" || config.dns_port !== DNS_PORT) return [];
  const excluded = listAddresses(config.dns_listen_exclude);
  return listAddresses(config.dns_addresses).filter((address) => !excluded.includes(address));
}

/** The agent reports invalid addresses. */
function listAddresses(text: string): string[] {
  return splitWords(text)
    .flatMap((word) => tryParseIp(word) ?? [])
    .map(formatIp);
}

import type { Config } from "../../agent/config/config.ts";
import { listDnsAddresses } from "../../cluster/networks/name-servers.ts";
import { formatPrefix, hostPrefix } from "../../lib/address.ts";
import { profileOf } from "../../lib/dcos/profile.ts";
import { splitWords } from "../../lib/text/words.ts";
import type { LanSettings } from "../lan-filter.ts";

/** Returns undefined on a host without nftables. */
export function readLanSettings(config: Config): LanSettings | undefined {
  if (!profileOf(config).nftables) return undefined;
  return {
    clients: splitWords(config.lan_clients),
    dnsAddresses: config.dns === "on" ? listDnsAddresses(config).map(hostPrefix).map(formatPrefix) : [],
    dnsPort: config.dns_port,
    admitsContainers: config.direct_routing === "on",
  };
}

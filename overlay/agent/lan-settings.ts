import type { Config } from "../../agent/config/config.ts";
import { isDcosMode } from "../../agent/config/dcos-mode.ts";
import { listDnsAddresses } from "../../cluster/networks/name-servers.ts";
import { formatPrefix, hostPrefix } from "../../lib/address.ts";
import { splitWords } from "../../lib/text/words.ts";
import type { LanSettings } from "../lan-filter.ts";

/** Returns undefined in the DC/OS mode, which has no nftables. */
export function readLanSettings(config: Config): LanSettings | undefined {
  if (isDcosMode(config)) return undefined;
  return {
    clients: splitWords(config.lan_clients),
    dnsAddresses: config.dns === "on" ? listDnsAddresses(config).map(hostPrefix).map(formatPrefix) : [],
    dnsPort: config.dns_port,
    admitsContainers: config.direct_routing === "on",
  };
}

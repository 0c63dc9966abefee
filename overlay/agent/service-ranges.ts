import type { Config } from "../../agent/config/config.ts";
import { parseVipSettings, vipRanges } from "../../cluster/networks/vip-pools.ts";
import { hostPrefix, type Prefix, tryParseIp } from "../../lib/address.ts";
import { splitWords } from "../../lib/words.ts";

/** Returns the DNS addresses and virtual IP pools that this node serves. */
export function listServiceRanges(config: Config): Prefix[] {
  const addresses = config.dns === "on" ? splitWords(config.dns_addresses) : [];
  return [
    ...addresses.flatMap((text) => tryParseIp(text) ?? []).map(hostPrefix),
    ...(config.l4lb === "off" ? [] : vipRanges(parseVipSettings(config))),
  ];
}

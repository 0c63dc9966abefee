import type { Config } from "../../agent/config/config.ts";
import { parseVipSettings, vipRanges } from "../../cluster/networks/vip-pools.ts";
import type { HostService } from "../../firewall/host/opening.ts";
import { contains, formatIp, formatPrefix } from "../../lib/address.ts";
import { CANARY_VIP } from "../../lib/dcos/names.ts";
import type { VipReport } from "../report.ts";

/** Lists the virtual IPs if their packets pass the host's input chain, as they do on the way to IPVS. */
export function listLocalVips(report: VipReport, config: Config): HostService[] {
  if (report.dataplane.kind !== "ipvs") return [];
  const pools = vipRanges(parseVipSettings(config));
  const literal = [...report.rows()].filter(({ service }) => !pools.some((pool) => contains(pool, service.ip)));
  return [
    ...[...pools.map(formatPrefix), CANARY_VIP].map((address) => ({ address })),
    ...literal.map(({ service: { ip, protocol, port } }) => ({ address: formatIp(ip), protocol, port })),
  ];
}

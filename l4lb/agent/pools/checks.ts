import type { Config } from "../../../agent/config/config.ts";
import type { SettingCheck, SettingChecks } from "../../../agent/settings/checks.ts";
import { listNetworkRanges, networkInEffect } from "../../../cluster/allocation/network-ranges.ts";
import { listUsedRanges } from "../../../cluster/networks/free-range.ts";
import { listDnsAddresses } from "../../../cluster/networks/name-servers.ts";
import { checkReservedOverlap } from "../../../cluster/networks/subnet.ts";
import { parseVipSettings, vipRanges } from "../../../cluster/networks/vip-pools.ts";
import { contains, type Family, formatIp, overlaps } from "../../../lib/address.ts";
import { NetError } from "../../../lib/error.ts";

export const CHECKS: SettingChecks = {
  l4lb_pool: {
    ...checkPool(4),
    listSideEffects: (_, { l4lb_pool: pool }) =>
      pool === "" ? ["an empty pool removes the IPv4 addresses of all named virtual IPs"] : [],
  },
  l4lb_pool6: checkPool(6),
};

function checkPool(family: Family): SettingCheck {
  const listRanges = (config: Config) => vipRanges(parseVipSettings(config)).filter(({ ip }) => ip.family === family);
  return {
    validate(source, next, tried) {
      const network = networkInEffect(source);
      const usedRanges = network === undefined ? [] : listNetworkRanges(network);
      for (const range of listRanges(next)) {
        const conflict = usedRanges.find(({ prefix }) => overlaps(prefix, range));
        const reason = checkReservedOverlap(range) ?? (conflict && `the pool overlaps ${conflict.by}`);
        if (reason !== undefined) throw new NetError("conflict", { tried, reason, remedy: "choose another range" });
      }
    },
    findHostProblem(context, next) {
      const ranges = listRanges(next);
      if (ranges.length === 0) return undefined;
      const dns = listDnsAddresses(next).find((ip) => ranges.some((range) => contains(range, ip)));
      if (dns !== undefined) return `the virtual IP pool contains the DNS address ${formatIp(dns)}`;
      const current = listRanges(context.settings.config);
      const conflict = listUsedRanges(context.kernel, family).find(({ prefix }) => {
        // Ignore routes within the current pool, because they can be the routes of the virtual IPs themselves.
        const isVip = current.some((range) => overlaps(range, prefix) && prefix.length >= range.length);
        return !isVip && ranges.some((range) => overlaps(range, prefix));
      });
      return conflict && `the virtual IP pool overlaps ${conflict.by}`;
    },
  };
}

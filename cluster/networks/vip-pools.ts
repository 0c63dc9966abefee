import { type Family, type Ip, type Prefix, prefixesBetween, tryParseIp } from "../../lib/address.ts";
import { NetError } from "../../lib/error.ts";

/** The inclusive address range for named virtual IPs of one family. */
export interface VipPool {
  readonly min: Ip;
  readonly max: Ip;
}

/** Pools by address family. Names get no address in a family that has no pool. */
export type VipPools = Readonly<Record<Family, VipPool | undefined>>;

/** The raw agent settings. */
interface RawSettings {
  readonly l4lb_pool: string;
  readonly l4lb_pool6: string;
  readonly l4lb_drain_ms: number;
}

/** Validated virtual IP settings. */
export interface VipSettings {
  readonly pools: VipPools;
  /** How long a draining task keeps its connections. */
  readonly drainMs: number;
}

/** Throws an `invalid` NetError that names the offending setting. */
export function parseVipSettings({ l4lb_pool: v4, l4lb_pool6: v6, l4lb_drain_ms: drainMs }: RawSettings): VipSettings {
  return { pools: { 4: parsePool("l4lb_pool", v4, 4), 6: parsePool("l4lb_pool6", v6, 6) }, drainMs };
}

/** Returns the prefixes that cover the address pools. */
export function vipRanges({ pools }: Pick<VipSettings, "pools">): Prefix[] {
  return Object.values(pools).flatMap((pool) => (pool === undefined ? [] : prefixesBetween(pool.min, pool.max)));
}

/** Parses `<first address>-<last address>`. Returns undefined for an empty string. */
function parsePool(setting: string, text: string, family: Family): VipPool | undefined {
  if (text === "") return undefined;
  const [min, max, ...rest] = text.split("-").map((part) => tryParseIp(part.trim()));
  const isPool = min?.family === family && max?.family === family && rest.length === 0 && min.value <= max.value;
  if (isPool) return { min, max };
  throw new NetError("invalid", {
    tried: `use the setting ${setting}`,
    reason: `${JSON.stringify(text.slice(0, 100))} is not a range of IPv${family} addresses`,
    remedy: `specify a range such as ${family === 4 ? "10.239.0.0-10.239.255.255" : "fd01:c::-fd01:c::ffff:ffff:ffff:ffff"}`,
  });
}

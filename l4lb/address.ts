import type { VipPool } from "../cluster/networks/vip-pools.ts";
import type { Ip } from "../lib/address.ts";
import { lookup2 } from "./hash.ts";

/**
 * Returns a name's preferred address, matching DC/OS (dcos_l4lb_lashup_vip_listener:init_ip/3). The offset is the
 * name's hash modulo (pool size - 1), so the last address of the pool is assigned only after a collision. The hash is
 * lookup2 for IPv4, and SHA-1 (read as a 160-bit integer) for IPv6.
 */
export function computePreferredAddress(name: string, { min, max }: VipPool): Ip {
  const spread = max.value - min.value;
  const hash = min.family === 4 ? BigInt(lookup2(name)) : sha1(name);
  return { family: min.family, value: spread === 0n ? min.value : min.value + (hash % spread) };
}

/** Returns the next address in the pool, wrapping around at the end. */
export function nextAddress({ family, value }: Ip, { min, max }: VipPool): Ip {
  return { family, value: value === max.value ? min.value : value + 1n };
}

export function poolHas({ min, max }: VipPool, { family, value }: Ip): boolean {
  return family === min.family && value >= min.value && value <= max.value;
}

export function poolSize({ min, max }: VipPool): bigint {
  return max.value - min.value + 1n;
}

function sha1(text: string): bigint {
  return BigInt(`0x${new Bun.CryptoHasher("sha1").update(text).digest("hex")}`);
}

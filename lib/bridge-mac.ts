import type { Ip } from "./address.ts";

/**
 * Derives a stable, locally administered MAC address for a bridge from its gateway address. A kernel-assigned MAC
 * address changes with the bridge's ports, which cuts containers off until they refresh their neighbor caches.
 */
export function bridgeMac(gateway: Ip): string {
  const low = Number(gateway.value & 0xffff_ffffn);
  return `0a:58:${[24, 16, 8, 0].map((shift) => ((low >>> shift) & 0xff).toString(16).padStart(2, "0")).join(":")}`;
}

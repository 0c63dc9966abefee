import type { Config } from "../../../agent/config/config.ts";
import { isDcosMode } from "../../../agent/config/dcos-mode.ts";
import { DEFAULT_MTU } from "../../../cluster/networks/mtu.ts";

/**
 * Returns the size of the largest packet that must pass through the tunnel, in bytes. The MTU of the DC/OS tunnel
 * device leaves no room for encapsulation, so the containers' MTU is the limit in the DC/OS mode.
 */
export function limitProbeSize(config: Pick<Config, "migration_mode" | "overlay_mtu">, linkMtu: number): number {
  return isDcosMode(config) ? Math.min(linkMtu, config.overlay_mtu || DEFAULT_MTU) : linkMtu;
}

import type { Config } from "../../../agent/config/config.ts";
import { DEFAULT_MTU } from "../../../cluster/networks/mtu.ts";
import { type ProfileSetting, profileOf } from "../../../lib/dcos/profile.ts";

/**
 * Returns the size of the largest packet that must pass through the tunnel, in bytes. The MTU of the DC/OS tunnel
 * device leaves no room for encapsulation, so the containers' MTU is the limit in the DC/OS mode.
 */
export function limitProbeSize(config: Pick<Config, "overlay_mtu"> & ProfileSetting, linkMtu: number): number {
  return profileOf(config).tunnel ? linkMtu : Math.min(linkMtu, config.overlay_mtu || DEFAULT_MTU);
}

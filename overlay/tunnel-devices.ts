import { vtepName } from "../cluster/networks/cluster.ts";
import { WIREGUARD_DEVICE } from "./encryption/model.ts";

/**
 * Returns the names of the devices that carry traffic between nodes. By default the list includes the WireGuard device,
 * which exists only if encryption is enabled.
 */
export function listTunnelDevices(vni: number, includesWireguard = true): string[] {
  return [vtepName(vni), ...(includesWireguard ? [WIREGUARD_DEVICE] : [])];
}

import type { Packet } from "../../kernel/trace/events.ts";

/** No usable link has a smaller MTU than IPv6 requires. */
const MIN_MTU = 1280;

/** Suggests the next step for a tunnel packet that left one node and did not arrive at the other. */
export function suggestForLostTunnelPacket({ bytes = 0, destinationPort }: Packet): string {
  const offload =
    "the network card may compute wrong checksums, as some virtual ones do: turn off the tunnel device's offload " +
    "with ethtool's option tx-checksum-ip-generic on both hosts";
  if (bytes > MIN_MTU)
    return `the packet has ${bytes} bytes, so compare the MTU of the network between the hosts with the setting overlay_mtu`;
  return `check that the firewalls between the hosts allow UDP port ${destinationPort}; if they do, or if pings between containers pass, ${offload}`;
}

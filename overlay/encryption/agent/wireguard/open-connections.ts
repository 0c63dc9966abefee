import type { ClusterNode } from "../../../../cluster/networks/cluster.ts";
import type { Kernel } from "../../../../kernel/kernel.ts";
import { pinMasqueradedFlows } from "../../../../kernel/packet-path/conntrack/masquerade.ts";
import { contains, type Ip, type Prefix } from "../../../../lib/address.ts";
import { messageOf } from "../../../../lib/error.ts";
import type { Log } from "../../../../lib/log.ts";
import { listTunnelAddresses } from "../../routing.ts";

/** With more destinations, matching each connection against them costs more than preserving all connections. */
const MAX_MATCHED_PREFIXES = 512;

/** Preserves the masqueraded connections to destinations that are about to move to the other tunnel. */
export function preserveConnections(kernel: Kernel, log: Log, self: ClusterNode, moving: readonly Prefix[]): void {
  const isMoving = (server: Ip) => moving.length > MAX_MATCHED_PREFIXES || moving.some((dst) => contains(dst, server));
  for (const { ip } of listTunnelAddresses(self)) {
    if (!moving.some((dst) => dst.ip.family === ip.family)) continue;
    try {
      pinMasqueradedFlows(kernel, ip, isMoving);
    } catch (error) {
      // The routes must move regardless, because the old tunnel may be broken or forbidden.
      log.warn("cannot preserve masqueraded connections", { problem: messageOf(error) });
    }
  }
}

import { listListeningSockets } from "../../../agent/host/socket-table.ts";
import type { Kernel } from "../../../kernel/kernel.ts";
import { UDP } from "../../../kernel/trace/headers.ts";
import { formatIp, parseIp } from "../../../lib/address.ts";
import { NetError } from "../../../lib/error.ts";
import { MAX_FLOW_TARGETS, type UdpFlowsBody, type UdpFlowsRequest } from "./peer-probe.ts";

/** Counts the tracked UDP flows to a destination. The kernel filters the table, and a worker thread reads it. */
export async function countUdpFlows(
  kernel: Kernel,
  slots: { free: number },
  { address, port }: Omit<UdpFlowsRequest, "node">,
): Promise<UdpFlowsBody> {
  if (slots.free === 0)
    throw new NetError("unavailable", { tried: "count UDP flows", reason: "too many requests are running" });
  slots.free--;
  try {
    const flows = await kernel.conntrack.countTranslated({
      protocol: UDP,
      destination: parseIp(address),
      destinationPort: port,
    });
    const targets = [...Map.groupBy(flows, ({ replySource }) => formatIp(replySource))]
      .slice(0, MAX_FLOW_TARGETS)
      .map(([target, groups]) => ({ address: target, count: groups.reduce((sum, { count }) => sum + count, 0) }));
    const sockets = kernel.enter(listListeningSockets);
    return { targets, hasListener: sockets.some((socket) => socket.protocol === "udp" && socket.port === port) };
  } finally {
    slots.free++;
  }
}

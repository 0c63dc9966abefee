import type { AgentStatus } from "../../../agent/status/status-file.ts";

/** A link's cumulative traffic counters (proc_pid_net(5), `dev`). */
export interface LinkCounters {
  readonly link: string;
  readonly receivedBytes: number;
  readonly receivedPackets: number;
  readonly sentBytes: number;
  readonly sentPackets: number;
}

/** Adds the traffic that bypassed the VXLAN device to that device's counters. */
export function addCachedTraffic(
  link: LinkCounters | undefined,
  status: AgentStatus | undefined,
): LinkCounters | undefined {
  const cached = status?.flowCacheTraffic;
  if (link === undefined || cached === undefined) return link;
  return {
    link: link.link,
    receivedBytes: link.receivedBytes + cached.receivedBytes,
    receivedPackets: link.receivedPackets + cached.receivedPackets,
    sentBytes: link.sentBytes + cached.sentBytes,
    sentPackets: link.sentPackets + cached.sentPackets,
  };
}

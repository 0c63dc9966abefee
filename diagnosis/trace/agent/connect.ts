import { findNodeByAddress, listNodeEntries } from "../../../agent/http/nodes.ts";
import type { ApiState } from "../../../agent/http/state.ts";
import { ClientSocket } from "../../../kernel/sockets/client.ts";
import type { ProbeResult } from "../../../kernel/sockets/probe.ts";
import { contains, formatIp, parseIp, parsePrefix } from "../../../lib/address.ts";
import { NetError } from "../../../lib/error.ts";
import type { PeerProbeRequest } from "./peer-probe.ts";

const CONNECT_MS = 2000;
/** A node reports its own addresses, so it could claim one that leads to a service of the probing host. */
const HOST_SCOPED = ["0.0.0.0/8", "127.0.0.0/8", "169.254.0.0/16", "::/64", "fe80::/10"].map(parsePrefix);

/** Opens and closes one TCP connection to an address of the node `caller`. Rejects all other addresses. */
export async function connectBack(
  state: ApiState,
  slots: { free: number },
  caller: string,
  { address, port, sourcePort }: Omit<PeerProbeRequest, "node">,
): Promise<ProbeResult> {
  const ip = parseIp(address);
  const tried = `connect to ${address} port ${port}`;
  const owner = findNodeByAddress(listNodeEntries(state), formatIp(ip));
  if (owner?.id !== caller || HOST_SCOPED.some((range) => contains(range, ip)))
    throw new NetError("invalid", { tried, reason: "the address does not belong to the requesting node" });
  if (slots.free === 0) throw new NetError("unavailable", { tried, reason: "too many probes are running" });
  using socket = ClientSocket.open("tcp", ip.family, sourcePort);
  const start = performance.now();
  slots.free--;
  try {
    return { result: await socket.connect(ip, port, CONNECT_MS), milliseconds: performance.now() - start };
  } finally {
    slots.free++;
  }
}

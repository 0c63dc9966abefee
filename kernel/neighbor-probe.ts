import { formatIp, type Ip } from "../lib/address.ts";
import type { Kernel, Link } from "./kernel.ts";
import { readLinkFlags } from "./link-state.ts";
import { decodeResolution, encodeNeighborDump, encodeNeighborUse, type Resolution } from "./neighbor.ts";
import { NETLINK_ROUTE, Netlink } from "./netlink.ts";

const POLL_INTERVAL_MS = 500;
/** By default, the kernel gives up after 3 s, or after 8 s if it has a stale entry. */
const MAX_POLLS = 24;

/**
 * Makes the kernel resolve addresses with ARP or neighbor discovery. Unlike a ping, this does not depend on routes, NAT
 * or the other host's firewall. Omits the addresses that are still pending at the time limit or after an abort.
 */
export async function probeNeighbors(
  kernel: Kernel,
  { index, name }: Link,
  addresses: readonly Ip[],
  signal?: AbortSignal,
): Promise<Resolution[]> {
  // A point-to-point link has one entry for all addresses.
  if (kernel.enter(() => readLinkFlags(index))?.isArpOff)
    return addresses.map((ip) => ({ ip, state: "resolved", mac: undefined }));
  using socket = kernel.enter(() => Netlink.open(NETLINK_ROUTE));
  const tried = (): string => `resolve neighbors on ${name}`;
  const pending = new Map(addresses.map((ip) => [formatIp(ip), ip]));
  const collect = (...states: Resolution["state"][]): Resolution[] =>
    socket
      .dump({ message: encodeNeighborDump(index), tried }, (message) => decodeResolution(message, index))
      .filter(({ ip, state }) => states.includes(state) && pending.delete(formatIp(ip)));
  const results = collect("resolved");
  const requests = [...pending.values()].map((ip) => ({ message: encodeNeighborUse(index, ip), tried }));
  const failure = socket.transact(requests).find((error) => error !== undefined);
  if (failure !== undefined) throw failure;
  for (let polls = 0; pending.size > 0 && polls < MAX_POLLS && !signal?.aborted; polls++) {
    await Bun.sleep(POLL_INTERVAL_MS);
    results.push(...collect("resolved", "failed"));
  }
  return results;
}

import { hasErrno } from "../../lib/error.ts";
import { NETLINK_NETFILTER, Netlink } from "../netlink.ts";
import { buildElementsRequest } from "./dump.ts";
import { type NftTimedElement, readTimedElements } from "./elements.ts";

/**
 * Reads a set that traffic updates. Returns undefined if the set is missing. The system calls run on another thread,
 * so the event loop only decodes one datagram at a time. If the set grows meanwhile, elements can be missing or
 * repeated.
 */
export async function readTimedSet(family: string, table: string, set: string): Promise<NftTimedElement[] | undefined> {
  const socket = Netlink.open(NETLINK_NETFILTER);
  try {
    const request = buildElementsRequest(family, table, set);
    return (await socket.dumpAsync(request, ({ payload }) => readTimedElements(payload))).flat();
  } catch (error) {
    if (hasErrno(error, "ENOENT")) return undefined;
    throw error;
  } finally {
    await socket.closeAsync();
  }
}

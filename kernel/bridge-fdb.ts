import { hasErrno } from "../lib/error.ts";
import { encodeBridgeFdbGet, linkOfNeighbor } from "./neighbor.ts";
import { NETLINK_ROUTE, Netlink } from "./netlink.ts";

/** Returns the index of the port on which a bridge of the current namespace has `mac`, outside any VLAN. */
export function findBridgePort(bridge: number, mac: string): number | undefined {
  const socket = Netlink.open(NETLINK_ROUTE);
  try {
    const request = { message: encodeBridgeFdbGet(bridge, mac), tried: () => `find the bridge port of ${mac}` };
    return socket.get(request, linkOfNeighbor);
  } catch (error) {
    // EINVAL means that the bridge has disappeared.
    if (["ENOENT", "ENODEV", "EINVAL"].some((errno) => hasErrno(error, errno))) return undefined;
    throw error;
  } finally {
    socket.close();
  }
}

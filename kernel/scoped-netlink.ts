import { Netlink } from "./netlink.ts";

// Separate from netlink.ts, which the CNI plugins load at every container start.

/** Opens a netlink socket in the current namespace, for a `using` declaration. */
export function openScopedNetlink(family: number): Netlink & Disposable {
  const socket = Netlink.open(family);
  return Object.assign(socket, { [Symbol.dispose]: () => socket.close() });
}

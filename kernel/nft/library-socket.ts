import { NetError } from "../../lib/error.ts";
import { NETLINK_NETFILTER } from "../netlink/netlink.ts";
import { duplicateSocket } from "../sockets/options.ts";
import { AF_NETLINK, SO, SOL_SOCKET } from "../sockets/socket.ts";
import { systemCall, trySystemCall } from "../system/ffi.ts";
import { linuxFiles } from "../system/file.ts";

/** Constants from asm-generic/fcntl.h. */
const F_SETFD = 2;
const FD_CLOEXEC = 1;

/**
 * Runs `open`, which must create a libnftables context, and returns a duplicate of that context's socket descriptor.
 * Only the owning socket may change an owned table. libnftables 1.0.6 cannot set the `persist` flag and does not expose
 * its socket, so this is the only way to create such a table and still fill it through the library.
 */
export function captureLibrarySocket(open: () => void): number {
  const tried = "find the netlink socket of libnftables";
  const before = new Set(listNetfilterSockets());
  open();
  const [descriptor, ...others] = listNetfilterSockets().filter((each) => !before.has(each));
  if (descriptor === undefined || others.length > 0)
    throw new NetError("unsupported", { tried, reason: "the library did not open exactly one socket" });
  // A child process that inherited the socket would keep the tables locked after this process exits.
  systemCall(tried, "fcntl", descriptor, F_SETFD, FD_CLOEXEC);
  return duplicateSocket(tried, descriptor);
}

function listNetfilterSockets(): number[] {
  return linuxFiles
    .list("/proc/self/fd")
    .map(Number)
    .filter((fd) => readOption(fd, SO.DOMAIN) === AF_NETLINK && readOption(fd, SO.PROTOCOL) === NETLINK_NETFILTER);
}

function readOption(descriptor: number, option: number): number | undefined {
  const [value, length] = [new Int32Array(1), Uint32Array.of(4)];
  const buffers = [new Uint8Array(value.buffer), new Uint8Array(length.buffer)] as const;
  return trySystemCall("getsockopt", descriptor, SOL_SOCKET, option, ...buffers) === 0 ? value[0] : undefined;
}

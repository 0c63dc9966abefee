import type { Ip } from "../lib/address.ts";
import { errnoError } from "./errno.ts";
import { bufferAddress, systemCall, trySystemCall } from "./ffi.ts";
import { AF_INET, encodeSocketAddress, SO, SOCK, SOL_SOCKET } from "./socket.ts";

const EINPROGRESS = 115;

/** A classic BPF program with one instruction, `ret #0`. The kernel reads it through a pointer, so it must stay alive. */
const DROP_ALL = new Uint8Array(new ArrayBuffer(8)).fill(0x06, 0, 1);

/** Sets the firewall mark of a socket's packets. */
export function setSocketMark(fd: number, mark: number): void {
  systemCall("mark a socket", "setsockopt", fd, SOL_SOCKET, SO.MARK, new Uint8Array(Uint32Array.of(mark).buffer), 4);
}

/** Sets the receive buffer regardless of net.core.rmem_max. Has no effect in a user namespace. */
export function forceReceiveBuffer(fd: number, bytes: number): void {
  trySystemCall("setsockopt", fd, SOL_SOCKET, SO.RCVBUFFORCE, new Uint8Array(Uint32Array.of(bytes).buffer), 4);
}

/** Makes the kernel discard or deliver new packets for a socket. Packets that are already queued remain readable. */
export function setDiscarding(fd: number, isDiscarding: boolean): void {
  // struct sock_fprog
  const program = new Uint8Array(BigUint64Array.of(1n, BigInt(bufferAddress(DROP_ALL))).buffer);
  const option = isDiscarding ? SO.ATTACH_FILTER : SO.DETACH_FILTER;
  trySystemCall("setsockopt", fd, SOL_SOCKET, option, program, program.length);
}

/** Starts a nonblocking TCP connection with marked packets to an IPv4 address. The caller closes the descriptor. */
export function connectMarked(ip: Ip, port: number, mark: number): number {
  const tried = `connect to TCP port ${port}`;
  const fd = systemCall(tried, "socket", AF_INET, SOCK.STREAM | SOCK.NONBLOCK | SOCK.CLOEXEC, 0);
  try {
    setSocketMark(fd, mark);
    const address = encodeSocketAddress(ip, port);
    const errno = -trySystemCall("connect", fd, address, address.length);
    if (errno !== 0 && errno !== EINPROGRESS) throw errnoError(errno, { tried });
    return fd;
  } catch (error) {
    trySystemCall("close", fd);
    throw error;
  }
}

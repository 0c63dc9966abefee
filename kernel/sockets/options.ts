import type { Ip } from "../../lib/address.ts";
import { errnoError } from "../system/errno.ts";
import { bufferAddress, systemCall, trySystemCall } from "../system/ffi.ts";
import { AF_INET, encodeSocketAddress, IPPROTO, SO, SOCK, SOL_SOCKET } from "./socket.ts";

export const EINPROGRESS = 115;
const TCP_MAXSEG = 2;
const F_DUPFD_CLOEXEC = 1030;

/** A classic BPF program with one instruction, `ret #0`. The kernel reads it through a pointer, so it must stay alive. */
const DROP_ALL = new Uint8Array(new ArrayBuffer(8)).fill(0x06, 0, 1);

/** A number stands for a C int. */
type OptionValue = number | Uint8Array;

/** Opens a socket in the current namespace and returns its descriptor. Closes the socket if `configure` throws. */
export function openSocket(
  tried: string,
  domain: number,
  type: number,
  protocol: number,
  configure: (fd: number) => void,
): number {
  const fd = systemCall(tried, "socket", domain, type | SOCK.CLOEXEC, protocol);
  try {
    configure(fd);
    return fd;
  } catch (error) {
    trySystemCall("close", fd);
    throw error;
  }
}

export function bindSocket(tried: string, fd: number, ip: Ip, port = 0): void {
  const address = encodeSocketAddress(ip, port);
  systemCall(tried, "bind", fd, address, address.length);
}

/** Returns an errno, or 0. */
export function tryConnect(fd: number, ip: Ip, port: number): number {
  const address = encodeSocketAddress(ip, port);
  return -trySystemCall("connect", fd, address, address.length);
}

export function setOption(tried: string, fd: number, level: number, name: number, value: OptionValue): void {
  const errno = trySetOption(fd, level, name, value);
  if (errno !== 0) throw errnoError(errno, { tried });
}

/** Returns an errno, or 0. */
export function trySetOption(fd: number, level: number, name: number, value: OptionValue): number {
  const bytes = typeof value === "number" ? new Uint8Array(Int32Array.of(value).buffer) : value;
  return -trySystemCall("setsockopt", fd, level, name, bytes, bytes.length);
}

/** Returns undefined if the option is unavailable. */
export function readOption(fd: number, level: number, name: number, bytes: number): DataView | undefined {
  const value = new Uint8Array(new ArrayBuffer(bytes));
  const length = new Uint8Array(Uint32Array.of(bytes).buffer);
  return trySystemCall("getsockopt", fd, level, name, value, length) < 0 ? undefined : new DataView(value.buffer);
}

/** Encodes a struct sock_fprog that points to a classic BPF program. */
export function encodeFilter(program: Uint8Array): Uint8Array {
  return new Uint8Array(BigUint64Array.of(BigInt(program.length / 8), BigInt(bufferAddress(program))).buffer);
}

/** Sets the receive buffer regardless of net.core.rmem_max. Has no effect in a user namespace. */
export function forceReceiveBuffer(fd: number, bytes: number): void {
  trySetOption(fd, SOL_SOCKET, SO.RCVBUFFORCE, bytes);
}

/** Limits the segment size of a listener's future connections. The limit is advertised, so clients follow it too. */
export function limitSegmentSize(listenerFd: number, bytes: number): void {
  setOption("limit the TCP segment size", listenerFd, IPPROTO.TCP, TCP_MAXSEG, bytes);
}

/** Makes the kernel discard or deliver new packets for a socket. Packets that are already queued remain readable. */
export function setDiscarding(fd: number, isDiscarding: boolean): void {
  trySetOption(fd, SOL_SOCKET, isDiscarding ? SO.ATTACH_FILTER : SO.DETACH_FILTER, encodeFilter(DROP_ALL));
}

/** Returns another descriptor for a socket, which stays open until both are closed. */
export function duplicateSocket(tried: string, fd: number): number {
  return systemCall(tried, "fcntl", fd, F_DUPFD_CLOEXEC, 0);
}

/** Starts a nonblocking connection with marked packets to an IPv4 address. The caller closes the descriptor. */
export function connectMarked(protocol: "tcp" | "udp", ip: Ip, port: number, mark: number): number {
  const tried = `connect to ${protocol.toUpperCase()} port ${port}`;
  return openSocket(tried, AF_INET, (protocol === "tcp" ? SOCK.STREAM : SOCK.DGRAM) | SOCK.NONBLOCK, 0, (fd) => {
    setOption(tried, fd, SOL_SOCKET, SO.MARK, mark);
    const errno = tryConnect(fd, ip, port);
    if (errno !== 0 && errno !== EINPROGRESS) throw errnoError(errno, { tried });
  });
}

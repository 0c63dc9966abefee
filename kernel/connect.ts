import { formatIp, type Ip, ipBytes } from "../lib/address.ts";
import { errnoName } from "./errno.ts";
import { systemCall, trySystemCall } from "./ffi.ts";

const AF_INET = 2;
const AF_INET6 = 10;
const SOCK_STREAM = 1;
const SOCK_NONBLOCK = 0o4000;
const SOCK_CLOEXEC = 0o2000000;
const SOL_SOCKET = 1;
const SO_ERROR = 4;
const POLLOUT = 4;
const EINPROGRESS = 115;

/** A TCP connection attempt. */
export interface ConnectAttempt {
  /** Returns `connected`, an errno name, or undefined while the attempt is in progress. */
  outcome(): string | undefined;
  close(): void;
}

/**
 * Starts a nonblocking connection from the current network namespace, to probe for a listener. Throws a NetError if the
 * socket cannot be created.
 */
export function beginConnect(ip: Ip, port: number): ConnectAttempt {
  const family = ip.family === 4 ? AF_INET : AF_INET6;
  const tried = `connect to ${formatIp(ip)} port ${port}`;
  const fd = systemCall(tried, "socket", family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
  const address = encodeSocketAddress(family, ip, port);
  const result = -trySystemCall("connect", fd, address, address.length);
  let finalOutcome = result === EINPROGRESS ? undefined : describeOutcome(result);
  return {
    outcome() {
      if (finalOutcome === undefined && isReady(fd)) finalOutcome = describeOutcome(readSocketError(fd));
      return finalOutcome;
    },
    close() {
      trySystemCall("close", fd);
    },
  };
}

function describeOutcome(errno: number): string {
  return errno === 0 ? "connected" : errnoName(errno);
}

/** The socket becomes writable when the attempt succeeds or fails. */
export function isReady(fd: number): boolean {
  const set = new Uint8Array(8);
  const view = new DataView(set.buffer);
  view.setInt32(0, fd, true);
  view.setInt16(4, POLLOUT, true);
  const noWait = new Uint8Array(16);
  return trySystemCall("ppoll", set, 1, noWait, null, 8) > 0;
}

/** Returns the errno of the connection attempt, or 0 on success. */
export function readSocketError(fd: number): number {
  const value = new Uint8Array(4);
  const length = new Uint8Array(Uint32Array.of(4).buffer);
  systemCall("get a socket's error status", "getsockopt", fd, SOL_SOCKET, SO_ERROR, value, length);
  return new DataView(value.buffer).getInt32(0, true);
}

/** struct sockaddr_in or sockaddr_in6. */
export function encodeSocketAddress(family: number, ip: Ip, port: number): Uint8Array {
  const bytes = new Uint8Array(ip.family === 4 ? 16 : 28);
  bytes[0] = family;
  bytes[2] = port >> 8;
  bytes[3] = port & 0xff;
  bytes.set(ipBytes(ip), ip.family === 4 ? 4 : 8);
  return bytes;
}

import { formatIp, type Ip } from "../lib/address.ts";
import { errnoName } from "./errno.ts";
import { systemCall, trySystemCall } from "./ffi.ts";
import { AF_INET, AF_INET6, encodeSocketAddress, SO, SOCK, SOL_SOCKET } from "./socket.ts";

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
  const fd = systemCall(tried, "socket", family, SOCK.STREAM | SOCK.NONBLOCK | SOCK.CLOEXEC, 0);
  const address = encodeSocketAddress(ip, port);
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
  systemCall("get a socket's error status", "getsockopt", fd, SOL_SOCKET, SO.ERROR, value, length);
  return new DataView(value.buffer).getInt32(0, true);
}

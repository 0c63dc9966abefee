import { systemCall, trySystemCall } from "./ffi.ts";
import { AF_UNIX, MSG, SO, SOCK, SOL_SOCKET } from "./socket.ts";

const EPIPE = 32;
const ECONNRESET = 104;

const NEWLINE = Uint8Array.of(0x0a);

/** The sending end of a channel of empty lines. */
export interface Heartbeat {
  /** Sends a line. Returns false if the reader has closed its end. */
  beat(): boolean;
  close(): void;
}

/**
 * Opens a channel whose reader gets an error if no line arrives for `timeoutSeconds`, or never if that is 0. The kernel
 * keeps the time, so the reader can be a plain shell. `connect` passes the reading descriptor to another process.
 */
export function openHeartbeat<T>(timeoutSeconds: number, connect: (fd: number) => T): [Heartbeat, T] {
  const tried = "open a heartbeat channel";
  const descriptors = new Int32Array(2);
  systemCall(tried, "socketpair", AF_UNIX, SOCK.STREAM | SOCK.CLOEXEC, 0, new Uint8Array(descriptors.buffer));
  const [reader = -1, writer = -1] = descriptors;
  let isOpen = true;
  const heartbeat: Heartbeat = {
    beat() {
      if (!isOpen) return false;
      const errno = -trySystemCall("sendto", writer, NEWLINE, 1, MSG.DONTWAIT | MSG.NOSIGNAL, null);
      return errno !== EPIPE && errno !== ECONNRESET;
    },
    close() {
      if (isOpen) trySystemCall("close", writer);
      isOpen = false;
    },
  };
  try {
    const timeout = new Uint8Array(BigInt64Array.of(BigInt(timeoutSeconds), 0n).buffer);
    systemCall(tried, "setsockopt", reader, SOL_SOCKET, SO.RCVTIMEO, timeout, timeout.length);
    return [heartbeat, connect(reader)];
  } catch (error) {
    heartbeat.close();
    throw error;
  } finally {
    trySystemCall("close", reader);
  }
}

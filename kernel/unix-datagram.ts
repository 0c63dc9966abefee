import { systemCall, trySystemCall } from "./ffi.ts";

const AF_UNIX = 1;
const SOCK_DGRAM = 2;
const SOCK_NONBLOCK = 0o4000;
const SOCK_CLOEXEC = 0o2000000;

/** Sends one datagram without blocking. A leading `@` in `path` selects the abstract namespace. Throws a NetError. */
export function sendUnixDatagram(path: string, text: string): void {
  const tried = `send a message to ${path}`;
  const address = Buffer.concat([Uint8Array.of(AF_UNIX, 0), Buffer.from(path.replace(/^@/, "\0"))]);
  const message = Buffer.from(text);
  const fd = systemCall(tried, "socket", AF_UNIX, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
  try {
    systemCall(tried, "connect", fd, address, address.length);
    systemCall(tried, "write", fd, message, message.length);
  } finally {
    trySystemCall("close", fd);
  }
}

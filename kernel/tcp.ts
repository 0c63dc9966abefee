import { systemCall } from "./ffi.ts";
import { IPPROTO } from "./socket.ts";

const TCP_MAXSEG = 2;

/** Limits the segment size of a listener's future connections. The limit is advertised, so clients follow it too. */
export function limitSegmentSize(listenerFd: number, bytes: number): void {
  const value = new Uint8Array(Int32Array.of(bytes).buffer);
  systemCall("limit the TCP segment size", "setsockopt", listenerFd, IPPROTO.TCP, TCP_MAXSEG, value, value.length);
}

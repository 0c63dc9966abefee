import { systemCall } from "./ffi.ts";

const IPPROTO_TCP = 6;
const TCP_MAXSEG = 2;

/** Limits the segment size of a listener's future connections. The limit is advertised, so clients follow it too. */
export function limitSegmentSize(listenerFd: number, bytes: number): void {
  const value = new Uint8Array(Int32Array.of(bytes).buffer);
  systemCall("limit the TCP segment size", "setsockopt", listenerFd, IPPROTO_TCP, TCP_MAXSEG, value, value.length);
}

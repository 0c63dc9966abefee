import { systemCall } from "./ffi.ts";

/** asm-generic/socket.h */
const SOL_SOCKET = 1;
const SO_PEERCRED = 17;

/** Returns the peer credentials of a Unix socket. The PID is 0 if the peer is outside this process's PID namespace. */
export function peerCredentials(descriptor: number): { readonly pid: number; readonly uid: number } {
  const ucred = Buffer.alloc(12);
  const length = new Uint8Array(Uint32Array.of(ucred.length).buffer);
  systemCall("get a socket's peer credentials", "getsockopt", descriptor, SOL_SOCKET, SO_PEERCRED, ucred, length);
  return { pid: ucred.readUInt32LE(0), uid: ucred.readUInt32LE(4) };
}

import { type Ip, ipBytes } from "../../lib/address.ts";

// Constants from linux/socket.h, asm-generic/socket.h, linux/in.h and linux/in6.h. The netlink files that the CNI
// plugins load define their few constants themselves, because importing this file would slow every container start.

export const AF_UNIX = 1;
export const AF_INET = 2;
export const AF_INET6 = 10;
export const AF_NETLINK = 16;

export const SOCK = { STREAM: 1, DGRAM: 2, RAW: 3, SEQPACKET: 5, NONBLOCK: 0o4000, CLOEXEC: 0o2000000 } as const;

/** A protocol number is also the level of that protocol's socket options. */
export const IPPROTO = { IP: 0, ICMP: 1, TCP: 6, UDP: 17, IPV6: 41 } as const;

export const IPV6_V6ONLY = 26;

export const SOL_SOCKET = 1;
export const SO = {
  REUSEADDR: 2,
  ERROR: 4,
  RCVBUF: 8,
  LINGER: 13,
  REUSEPORT: 15,
  PEERCRED: 17,
  RCVTIMEO: 20,
  BINDTODEVICE: 25,
  ATTACH_FILTER: 26,
  DETACH_FILTER: 27,
  RCVBUFFORCE: 33,
  TIMESTAMPNS: 35,
  MARK: 36,
  PROTOCOL: 38,
  DOMAIN: 39,
  LOCK_FILTER: 44,
  NETNS_COOKIE: 71,
} as const;

export const MSG = { PEEK: 2, TRUNC: 0x20, DONTWAIT: 0x40, NOSIGNAL: 0x4000, WAITFORONE: 0x10000 } as const;

/** Size of struct sockaddr_in6, which is also enough for sockaddr_in. */
export const SOCKADDR_BYTES = 28;

/** Encodes a struct sockaddr_in or sockaddr_in6 in its exact size, because WireGuard silently ignores other sizes. */
export function encodeSocketAddress(ip: Ip, port: number = 0): Uint8Array {
  const bytes = new Uint8Array(ip.family === 4 ? 16 : SOCKADDR_BYTES);
  bytes[0] = ip.family === 4 ? AF_INET : AF_INET6;
  bytes[2] = port >> 8;
  bytes[3] = port & 0xff;
  bytes.set(ipBytes(ip), ip.family === 4 ? 4 : 8);
  return bytes;
}

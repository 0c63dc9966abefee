import { IFNAME_BYTES } from "../../kernel/nft/fields.ts";
import { addressBits, type Family, firstAddress, type Ip, lastAddress, type Prefix } from "../../lib/address.ts";
import { cString } from "../../lib/formats/bytes.ts";
import type { PolicyProtocol } from "../model.ts";

// Set keys are hexadecimal. Each field of a concatenation is padded to a multiple of four bytes.

export const PROTOCOLS: readonly PolicyProtocol[] = ["tcp", "udp", "sctp"];
export const PROTOCOL_NUMBER = { tcp: 6, udp: 17, sctp: 132 } as const;

/** An inclusive range of addresses. */
export interface AddressRange {
  readonly family: Family;
  readonly first: bigint;
  readonly last: bigint;
}

export function toHexNumber(number: bigint | number, bytes: number): string {
  return number.toString(16).padStart(2 * bytes, "0");
}

export function addressKey({ family, value }: Ip): string {
  return toHexNumber(value, addressBits(family) / 8);
}

export function portKey(port: number): string {
  return `${toHexNumber(port, 2)}0000`;
}

/** Returns the key `address . protocol . port`. */
export function serviceKey(address: Ip, protocol: PolicyProtocol, port: number): string {
  return `${addressKey(address)}${protocolPortKey(protocol, port)}`;
}

export function protocolPortKey(protocol: PolicyProtocol, port: number): string {
  return `${toHexNumber(PROTOCOL_NUMBER[protocol], 1)}000000${portKey(port)}`;
}

export function linkKey(name: string): string {
  return cString(name)
    .toHex()
    .padEnd(2 * IFNAME_BYTES, "0");
}

export function rangeOf(prefix: Prefix): AddressRange {
  return { family: prefix.ip.family, first: firstAddress(prefix).value, last: lastAddress(prefix).value };
}

/** Returns the parts of `range` that are outside `hole`. */
export function subtractRange(range: AddressRange, hole: AddressRange): AddressRange[] {
  if (range.family !== hole.family || hole.last < range.first || hole.first > range.last) return [range];
  const parts = [
    { ...range, last: hole.first - 1n },
    { ...range, first: hole.last + 1n },
  ];
  return parts.filter(({ first, last }) => first <= last);
}

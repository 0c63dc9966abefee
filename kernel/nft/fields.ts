import { type Family, formatIp, formatMac, ipBytes, ipFromBytes, tryParseIp } from "../../lib/address.ts";
import { cString, fromCString } from "../../lib/formats/bytes.ts";
import { readU8, readU16Network } from "../netlink/attribute.ts";

/** An nft data type, with conversions between its text and binary forms. */
export interface FieldType {
  /** The type ID that libnftables stores in the kernel (include/datatype.h in nftables). */
  readonly number: number;
  /** Size of the binary form. */
  readonly bytes: number;
  /** BYTEORDER_* of libnftables: 1 host, 2 network. */
  readonly order: 1 | 2;
  readonly format: (bytes: Uint8Array) => string;
  /** Returns undefined for an invalid value. */
  readonly parse: (text: string) => Uint8Array | undefined;
}

const PROTOCOL: Readonly<Record<string, number>> = { icmp: 1, tcp: 6, udp: 17, "ipv6-icmp": 58, sctp: 132 };
const PROTOCOL_NAME: Readonly<Record<number, string>> = Object.fromEntries(
  Object.entries(PROTOCOL).map(([name, number]) => [number, name]),
);
/** IFNAMSIZ (linux/if.h), including the NUL terminator. */
export const IFNAME_BYTES = 16;

export const FIELD_TYPES = {
  ipv4_addr: { number: 7, bytes: 4, order: 2, format: formatAddress, parse: parseAddress(4) },
  ipv6_addr: { number: 8, bytes: 16, order: 2, format: formatAddress, parse: parseAddress(6) },
  ether_addr: { number: 9, bytes: 6, order: 2, format: formatMac, parse: parseMac },
  inet_proto: { number: 12, bytes: 1, order: 2, format: formatProtocol, parse: parseProtocol },
  inet_service: { number: 13, bytes: 2, order: 2, format: formatPort, parse: parsePort },
  ifname: { number: 41, bytes: IFNAME_BYTES, order: 1, format: fromCString, parse: parseIfname },
} as const satisfies Record<string, FieldType>;

/** Key and data types. `data` is undefined for a plain set and `"verdict"` for a verdict map. */
export interface SetTypes {
  readonly key: readonly FieldType[];
  readonly data: readonly FieldType[] | "verdict" | undefined;
}

/** Bits per field in the type ID of a concatenation. */
const TYPE_BITS = 6;

/** Decodes a concatenation's type ID. Returns undefined if any field type is unsupported. */
export function decodeFieldTypes(concatenation: number): FieldType[] | undefined {
  const types: FieldType[] = [];
  for (let rest = concatenation; rest !== 0; rest >>>= TYPE_BITS) {
    const type = Object.values(FIELD_TYPES).find(({ number }) => number === (rest & ((1 << TYPE_BITS) - 1)));
    if (type === undefined) return undefined;
    types.unshift(type);
  }
  return types.length === 0 ? undefined : types;
}

/** Returns a concatenation's type ID. */
export function concatenationNumber(types: readonly FieldType[]): number {
  return types.reduce((number, type) => (number << TYPE_BITS) | type.number, 0);
}

/** Returns a value's size in bytes. Each field of a concatenation is padded to a multiple of four. */
export function valueLength(types: readonly FieldType[]): number {
  const [only] = types;
  if (types.length === 1 && only !== undefined) return only.bytes;
  return types.reduce((sum, { bytes }) => sum + paddedLength(bytes), 0);
}

/** Formats each field of a binary value in nft syntax. */
export function formatValue(bytes: Uint8Array, types: readonly FieldType[]): string[] {
  let offset = 0;
  return types.map((type) => {
    const text = type.format(bytes.subarray(offset, offset + type.bytes));
    offset += paddedLength(type.bytes);
    return text;
  });
}

/** Encodes text fields as a binary value. Returns undefined if their number or content does not match `types`. */
export function parseValue(fields: readonly string[], types: readonly FieldType[]): Uint8Array | undefined {
  if (fields.length !== types.length) return undefined;
  const value = new Uint8Array(valueLength(types));
  let offset = 0;
  for (const [index, type] of types.entries()) {
    const bytes = type.parse(fields[index] ?? "");
    if (bytes === undefined) return undefined;
    value.set(bytes, offset);
    offset += paddedLength(type.bytes);
  }
  return value;
}

function paddedLength(bytes: number): number {
  return (bytes + 3) & ~3;
}

function formatAddress(bytes: Uint8Array): string {
  return bytes.length === 4 ? bytes.join(".") : formatIp(ipFromBytes(bytes));
}

function parseAddress(family: Family): FieldType["parse"] {
  return (text) => {
    const ip = tryParseIp(text);
    return ip?.family === family ? ipBytes(ip) : undefined;
  };
}

function parseMac(text: string): Uint8Array | undefined {
  return /^[0-9a-f]{2}(:[0-9a-f]{2}){5}$/.test(text) ? Uint8Array.fromHex(text.replaceAll(":", "")) : undefined;
}

function formatProtocol(bytes: Uint8Array): string {
  const number = readU8(bytes);
  return PROTOCOL_NAME[number] ?? String(number);
}

function parseProtocol(text: string): Uint8Array | undefined {
  const number = PROTOCOL[text];
  return number === undefined ? undefined : new Uint8Array([number]);
}

function formatPort(bytes: Uint8Array): string {
  return String(readU16Network(bytes));
}

function parsePort(text: string): Uint8Array | undefined {
  const port = /^\d{1,5}$/.test(text) ? Number(text) : 0x10000;
  return port > 0xffff ? undefined : new Uint8Array([port >> 8, port & 255]);
}

/** Returns undefined if nft would read the name as a pattern. */
function parseIfname(text: string): Uint8Array | undefined {
  const name = cString(text);
  if (!/^[^"*\\]+$/.test(text) || name.length > IFNAME_BYTES) return undefined;
  const padded = new Uint8Array(IFNAME_BYTES);
  padded.set(name);
  return padded;
}

import { NetError } from "./error.ts";

export type Family = 4 | 6;
export const FAMILIES = [4, 6] as const;

/** An IPv4 or IPv6 address, stored as an integer to simplify address arithmetic. */
export interface Ip {
  readonly family: Family;
  /** 0 … 2^32−1 for IPv4, 0 … 2^128−1 for IPv6. */
  readonly value: bigint;
}

/** An address with a prefix length. Host bits are preserved, as in the interface address `10.1.0.5/16`. */
export interface Prefix {
  readonly ip: Ip;
  /** 0 … 32 for IPv4, 0 … 128 for IPv6. */
  readonly length: number;
}

const WIDTH = { 4: 32, 6: 128 } as const;

/** Returns the address width in bits: 32 or 128. */
export function addressBits(family: Family): number {
  return WIDTH[family];
}

/**
 * Parses an address, or returns undefined. Accepts dotted decimal IPv4 without leading zeros and all IPv6 forms in RFC
 * 4291 section 2.2, without a zone. An IPv4-mapped IPv6 address remains IPv6.
 */
export function tryParseIp(text: string): Ip | undefined {
  const value = text.includes(":") ? parse6(text) : parse4(text);
  if (value === undefined) return undefined;
  return { family: text.includes(":") ? 6 : 4, value };
}

/** Like {@link tryParseIp}, but throws an `invalid` NetError. */
export function parseIp(text: string): Ip {
  const ip = tryParseIp(text);
  if (ip === undefined) throw parseError("IP address", text, "an address such as 10.1.0.5 or fd01::5");
  return ip;
}

/** Parses CIDR notation such as `10.1.0.5/16`, or returns undefined. */
export function tryParsePrefix(text: string): Prefix | undefined {
  const slash = text.indexOf("/");
  if (slash < 0) return undefined;
  const ip = tryParseIp(text.slice(0, slash));
  const digits = text.slice(slash + 1);
  if (ip === undefined || !/^(0|[1-9]\d{0,2})$/.test(digits)) return undefined;
  const length = Number(digits);
  return length <= WIDTH[ip.family] ? { ip, length } : undefined;
}

/** Like {@link tryParsePrefix}, but throws an `invalid` NetError. */
export function parsePrefix(text: string): Prefix {
  const prefix = tryParsePrefix(text);
  if (prefix === undefined)
    throw parseError("CIDR address", text, "an address with its prefix length such as 10.1.0.0/16");
  return prefix;
}

/** Returns the canonical form: dotted decimal for IPv4, RFC 5952 for IPv6. */
export function formatIp(ip: Ip): string {
  return ip.family === 4 ? format4(Number(ip.value)) : format6(ip.value);
}

export function canonicalizeIp(text: string): string | undefined {
  const ip = tryParseIp(text);
  return ip && formatIp(ip);
}

export function formatPrefix(prefix: Prefix): string {
  return `${formatIp(prefix.ip)}/${prefix.length}`;
}

/** Formats a link-layer address of any length, such as `0a:58:0a:01:00:05`. */
export function formatMac(bytes: Uint8Array): string {
  const digits = bytes.toHex();
  let text = digits.slice(0, 2);
  for (let at = 2; at < digits.length; at += 2) text += `:${digits.slice(at, at + 2)}`;
  return text;
}

/** Encodes an address as 4 or 16 bytes in network byte order. */
export function ipBytes(ip: Ip): Uint8Array {
  const bytes = new Uint8Array(WIDTH[ip.family] / 8);
  let rest = ip.value;
  for (let index = bytes.length - 1; index >= 0; index--) {
    bytes[index] = Number(rest & 0xffn);
    rest >>= 8n;
  }
  return bytes;
}

/** Decodes 4 or 16 bytes in network byte order. Throws an `invalid` NetError for any other length. */
export function ipFromBytes(bytes: Uint8Array): Ip {
  if (bytes.length !== 4 && bytes.length !== 16)
    throw parseError("address length", String(bytes.length), "4 or 16 bytes");
  let value = 0n;
  // Every bigint operation allocates, so convert 32 bits at a time.
  for (let at = 0; at < bytes.length; at += 4) {
    let word = 0;
    for (let index = at; index < at + 4; index++) word = word * 256 + (bytes[index] ?? 0);
    value = at === 0 ? BigInt(word) : (value << 32n) | BigInt(word);
  }
  return { family: bytes.length === 4 ? 4 : 6, value };
}

/** The prefix with its host bits cleared. */
export function networkPrefix(prefix: Prefix): Prefix {
  return { ip: { family: prefix.ip.family, value: firstValue(prefix) }, length: prefix.length };
}

/** True when no host bit is set. */
export function isNetwork(prefix: Prefix): boolean {
  return firstValue(prefix) === prefix.ip.value;
}

/** Counts the addresses in a prefix, including the network and broadcast addresses. */
export function prefixSize(prefix: Prefix): bigint {
  return 1n << BigInt(WIDTH[prefix.ip.family] - prefix.length);
}

/** Returns the lowest address in a prefix. */
export function firstAddress(prefix: Prefix): Ip {
  return { family: prefix.ip.family, value: firstValue(prefix) };
}

/** Returns the highest address in a prefix, which for IPv4 is the broadcast address. */
export function lastAddress(prefix: Prefix): Ip {
  return { family: prefix.ip.family, value: firstValue(prefix) + prefixSize(prefix) - 1n };
}

export function contains(prefix: Prefix, ip: Ip): boolean {
  if (prefix.ip.family !== ip.family) return false;
  const hostBits = BigInt(WIDTH[ip.family] - prefix.length);
  return prefix.ip.value >> hostBits === ip.value >> hostBits;
}

/** True when the two prefixes share an address. */
export function overlaps(a: Prefix, b: Prefix): boolean {
  return a.length <= b.length ? contains(a, b.ip) : contains(b, a.ip);
}

/** Returns the IPv4 broadcast address. IPv6, /31 and /32 networks have none (RFC 3021). */
export function broadcastAddress({ ip, length }: Prefix): Ip | undefined {
  if (ip.family === 6 || length > 30) return undefined;
  return { family: 4, value: ip.value | ((1n << BigInt(32 - length)) - 1n) };
}

/** Adds `steps`, which may be negative, to `ip`. Returns undefined on overflow or underflow. */
export function offsetIp(ip: Ip, steps: bigint | number): Ip | undefined {
  const value = ip.value + BigInt(steps);
  if (value < 0n || value >> BigInt(WIDTH[ip.family]) !== 0n) return undefined;
  return { family: ip.family, value };
}

/** Sort comparator that orders IPv4 before IPv6, then numerically. */
export function compareIp(a: Ip, b: Ip): number {
  if (a.family !== b.family) return a.family - b.family;
  if (a.value === b.value) return 0;
  return a.value < b.value ? -1 : 1;
}

export function equalIp(a: Ip, b: Ip): boolean {
  return a.family === b.family && a.value === b.value;
}

export function equalPrefix(a: Prefix, b: Prefix): boolean {
  return a.length === b.length && equalIp(a.ip, b.ip);
}

/** The prefix that covers exactly one address: /32 or /128. */
export function hostPrefix(ip: Ip): Prefix {
  return { ip, length: WIDTH[ip.family] };
}

/**
 * Returns the smallest list of prefixes that covers exactly `first` to `last`, which must have the same family. The
 * list is empty if `last` precedes `first`.
 */
export function prefixesBetween(first: Ip, last: Ip): Prefix[] {
  const { family } = first;
  const prefixes: Prefix[] = [];
  for (let value = first.value; value <= last.value;) {
    let bits = 0;
    while (
      bits < WIDTH[family] &&
      value % (2n << BigInt(bits)) === 0n &&
      value + (2n << BigInt(bits)) - 1n <= last.value
    )
      bits++;
    prefixes.push({ ip: { family, value }, length: WIDTH[family] - bits });
    value += 1n << BigInt(bits);
  }
  return prefixes;
}

/**
 * Splits a prefix in half, clearing host bits: `9.0.1.0/24` becomes `9.0.1.0/25` and `9.0.1.128/25`. DC/OS assigns the
 * lower half of a node's subnet to Mesos and CNI, and the upper half to Docker. Throws an `invalid` NetError for a
 * single-address prefix.
 */
export function halves(prefix: Prefix): readonly [Prefix, Prefix] {
  const { family } = prefix.ip;
  const length = prefix.length + 1;
  if (length > WIDTH[family])
    throw parseError("divisible prefix", formatPrefix(prefix), "a prefix with at least two addresses");
  const lower = firstValue(prefix);
  const upper = lower + (1n << BigInt(WIDTH[family] - length));
  return [
    { ip: { family, value: lower }, length },
    { ip: { family, value: upper }, length },
  ];
}

function firstValue({ ip, length }: Prefix): bigint {
  const hostBits = BigInt(WIDTH[ip.family] - length);
  return (ip.value >> hostBits) << hostBits;
}

function parseError(kind: string, text: string, expected: string): NetError {
  return new NetError("invalid", {
    tried: `read ${JSON.stringify(text.slice(0, 100))} as ${kind}`,
    reason: `not a valid ${kind}`,
    remedy: `use ${expected}`,
  });
}

function parse4(text: string): bigint | undefined {
  let value = 0;
  let octet = 0;
  let digits = 0;
  let dots = 0;
  for (let index = 0; index < text.length; index++) {
    const digit = text.charCodeAt(index) - 0x30;
    if (digit >= 0 && digit <= 9) {
      if (digits++ > 0 && octet === 0) return undefined;
      octet = octet * 10 + digit;
      if (octet > 255) return undefined;
    } else if (text[index] === "." && digits > 0 && ++dots <= 3) {
      value = value * 256 + octet;
      octet = 0;
      digits = 0;
    } else return undefined;
  }
  return dots === 3 && digits > 0 ? BigInt(value * 256 + octet) : undefined;
}

function parse6(text: string): bigint | undefined {
  const halves = text.split("::");
  if (halves.length > 2) return undefined;
  const head = parseIpv6Groups(halves[0] ?? "", halves.length === 1);
  const tail = halves.length === 2 ? parseIpv6Groups(halves[1] ?? "", true) : [];
  if (head === undefined || tail === undefined) return undefined;
  const missing = 8 - head.length - tail.length;
  if (halves.length === 2 ? missing < 1 : missing !== 0) return undefined;
  let value = 0n;
  for (const group of [...head, ...Array<number>(missing).fill(0), ...tail]) value = (value << 16n) | BigInt(group);
  return value;
}

/**
 * Parses the 16-bit groups on one side of `::`. Only the last side may end in dotted decimal (RFC 4291 section 2.2.3).
 */
function parseIpv6Groups(text: string, last: boolean): number[] | undefined {
  if (text === "") return [];
  const groups: number[] = [];
  const parts = text.split(":");
  for (const [index, part] of parts.entries()) {
    if (part.includes(".")) {
      const v4 = last && index === parts.length - 1 ? parse4(part) : undefined;
      if (v4 === undefined) return undefined;
      groups.push(Number(v4 >> 16n), Number(v4 & 0xffffn));
    } else if (/^[0-9a-f]{1,4}$/i.test(part)) {
      groups.push(Number.parseInt(part, 16));
    } else {
      return undefined;
    }
  }
  return groups;
}

function format4(value: number): string {
  return `${value >>> 24}.${(value >>> 16) & 255}.${(value >>> 8) & 255}.${value & 255}`;
}

function format6(value: bigint): string {
  const groups = Array.from({ length: 8 }, (_, index) => Number((value >> BigInt(112 - 16 * index)) & 0xffffn));
  const zeros = longestZeroRun(groups);
  const hex = groups.map((group) => group.toString(16));
  if (zeros.length < 2) return hex.join(":");
  return `${hex.slice(0, zeros.start).join(":")}::${hex.slice(zeros.start + zeros.length).join(":")}`;
}

function longestZeroRun(groups: readonly number[]): { start: number; length: number } {
  let best = { start: 0, length: 0 };
  let start = 0;
  for (let index = 0; index <= groups.length; index++) {
    if (groups[index] === 0) continue;
    if (index - start > best.length) best = { start, length: index - start };
    start = index + 1;
  }
  return best;
}

export function isLoopback({ family, value }: Ip): boolean {
  return family === 6 ? value === 1n : value >> 24n === 127n;
}

export function sameIp(a: Ip | undefined, b: Ip | undefined): boolean {
  return a === undefined || b === undefined ? a === b : equalIp(a, b);
}

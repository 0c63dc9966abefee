import { formatIp, type Ip, ipBytes, type Prefix, parseIp, tryParseIp } from "../lib/address.ts";
import type { Name } from "./name.ts";

/**
 * Returns a canonical address's PTR name, such as `5.2.0.9.in-addr.arpa` (RFC 1035 section 3.5). IPv6 uses nibbles under
 * `ip6.arpa` (RFC 3596 section 2.5).
 */
export function reverseName(address: string): Name {
  if (address.includes(":")) return reverseLabels(parseIp(address), 128);
  const octets = address.split(".");
  return `${octets[3]}.${octets[2]}.${octets[1]}.${octets[0]}.in-addr.arpa`;
}

/** Returns the canonical address that a PTR name stands for, or undefined for any other name. */
export function parseReverseName(name: Name): string | undefined {
  const labels = name.split(".").slice(0, -2).reverse();
  const text = name.endsWith(".ip6.arpa") ? labels.join("").replace(/.{4}(?!$)/g, "$&:") : labels.join(".");
  const ip = tryParseIp(text);
  return ip !== undefined && reverseLabels(ip, 128) === name ? formatIp(ip) : undefined;
}

/**
 * Returns the reverse zones that cover a prefix. A prefix that does not end on a label boundary needs several; for
 * example, `9.0.0.0/15` needs two.
 */
export function reverseZones({ ip, length }: Prefix): Name[] {
  const [bits, width] = ip.family === 4 ? [8, 32] : [4, 128];
  const labels = Math.max(1, Math.ceil(length / bits));
  const count = 2 ** Math.max(0, labels * bits - length);
  const first = (ip.value >> BigInt(width - length)) << BigInt(width - length);
  // The zones differ only in their first label.
  const [label = "", ...parent] = reverseLabels({ family: ip.family, value: first }, labels).split(".");
  const [radix, suffix] = [ip.family === 4 ? 10 : 16, parent.join(".")];
  const start = Number.parseInt(label, radix);
  return Array.from({ length: count }, (_, index) => `${(start + index).toString(radix)}.${suffix}`);
}

/** The first `count` labels of an address, least significant first. */
function reverseLabels(ip: Ip, count: number): Name {
  const bytes = ipBytes(ip);
  const [labels, suffix] =
    ip.family === 4 ? [[...bytes].map(String), "in-addr.arpa"] : [[...bytes.toHex()], "ip6.arpa"];
  return [...labels.slice(0, count).reverse(), suffix].join(".");
}

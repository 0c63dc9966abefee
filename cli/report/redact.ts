import { contains, formatIp, type Prefix, parsePrefix, tryParseIp } from "../../lib/address.ts";
import { redactPasswords } from "../../lib/clients/ensemble-url.ts";

/** Ranges that do not identify a site: private, loopback, link-local, documentation and multicast (RFC 6890). */
const NON_PUBLIC_RANGES = [
  ...["0.0.0.0/8", "10.0.0.0/8", "100.64.0.0/10", "127.0.0.0/8", "169.254.0.0/16", "172.16.0.0/12", "192.0.2.0/24"],
  ...["192.168.0.0/16", "198.18.0.0/15", "198.51.100.0/24", "203.0.113.0/24", "224.0.0.0/3"],
].map(parsePrefix);
/** Global unicast, the only IPv6 range that needs redaction (RFC 4291 section 2.5.4). */
const GLOBAL6 = parsePrefix("2000::/3");

const IPV4 = /(?<![\w.])(?:\d{1,3}\.){3}\d{1,3}(?![\w-]|\.\d)/;
const IPV6 = /(?<![\w:])2[0-9a-fA-F]{3}:[0-9a-fA-F:]*[0-9a-fA-F:](?![\w:])/;
/**
 * Matches `"principal_secret": "x"`, `token=x` and `Authorization: Bearer x`, including the `\"` quoting in JSON logs.
 * Skips keys such as `secret_file`, because their values are paths.
 */
const SECRET =
  /(["']?\b[\w.-]*(?:secret|passw(?:or)?d|passphrase|token|credential|private_?key|authorization)(?![\w.-]*file)[\w.-]*\\*["']?\s*[:=]\s*)("(?:[^"\\]|\\.)*"|'[^']*'|(?<escape>\\+)".*?(?<!\\)\k<escape>"|(?:(?:Basic|Bearer|Digest) +)?[^\s,;}]+)/gi;
const PEM = /-----BEGIN [^-]+-----[\s\S]*?-----END [^-]+-----/g;

export interface RedactOptions {
  /** Hostnames to replace with `node-1`, `node-2` and so on. */
  readonly names: readonly string[];
  /** The cluster's internal ranges, which stay visible even if they are public space. */
  readonly ranges: readonly Prefix[];
}

/**
 * Returns a function that redacts secrets, hostnames and public addresses. Each name or address always gets the same
 * placeholder, so that files can still be correlated.
 */
export function createRedactor({ names, ranges }: RedactOptions): (text: string) => string {
  const visibleRanges = [...NON_PUBLIC_RANGES, ...ranges];
  const placeholders = new Map<string, string>();
  const redactAddress = (address: string): string => {
    const ip = tryParseIp(address);
    if (ip === undefined) return address;
    const isShown = ip.family === 6 && !contains(GLOBAL6, ip);
    if (isShown || visibleRanges.some((range) => contains(range, ip))) return address;
    return placeholders.getOrInsertComputed(formatIp(ip), () => `public-address-${placeholders.size + 1}`);
  };
  const hosts = [...new Set(names)].filter((name) => name !== "" && name !== "localhost");
  const aliases = new Map(hosts.map((name, index) => [name, `node-${index + 1}`]));
  // Order the patterns so that the longest match wins. A hostname can start with another hostname or with an address,
  // and an address can start with a hostname.
  const sorted = hosts.toSorted((a, b) => b.length - a.length);
  const patterns = [
    ...sorted.filter((name) => IPV4.test(name)).map(namePattern),
    IPV4.source,
    IPV6.source,
    ...sorted.map(namePattern),
  ];
  // Replace all identifiers in one pass: a second pass could mistake an alias for a hostname.
  // bun-ignore TS100058 The names come from the cluster.
  const identifier = new RegExp(patterns.join("|"), "g");
  return (text) =>
    redactPasswords(text)
      .replace(PEM, "(removed)")
      .replace(SECRET, (_, key: string, value: string) => `${key}${/^["']/.test(value) ? '"(removed)"' : "(removed)"}`)
      .replace(identifier, (match) => aliases.get(match) ?? redactAddress(match));
}

function namePattern(name: string): string {
  return `(?<![\\w.])${RegExp.escape(name)}(?![\\w])`;
}

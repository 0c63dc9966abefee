import { formatPrefix, tryParseIp, tryParsePrefix } from "../../lib/address.ts";
import { MAX_TIMEOUT_MS, MIN_TIMEOUT_MS } from "../config-timeouts.ts";
import { type Directive, directive, joinDirectives, word } from "../directive.ts";
import type { HttpOptions } from "../pool.ts";

// Parsers for marathon-lb label values. Each parser returns the parsed value or throws a BadValue.

/** An invalid value, with a suggested fix. */
export class BadValue extends Error {
  readonly remedy: string;

  constructor(problem: string, remedy: string) {
    super(problem);
    this.name = "BadValue";
    this.remedy = remedy;
  }
}

/** Parses a boolean. Rejects unrecognized values, which marathon-lb treats as false. */
export function parseFlag(text: string): boolean {
  if (/^(?:true|t|yes|y)$/i.test(text)) return true;
  if (/^(?:false|f|no|n|off|0)$/i.test(text)) return false;
  throw new BadValue(`${quoteValue(text)} is not a boolean`, "use true or false");
}

export function parseInteger(
  text: string,
  min: number,
  max: number,
  remedy = `use a value such as ${Math.max(min, 1)}`,
): number {
  const number = /^[+-]?\d{1,9}$/.test(text.trim()) ? Number(text) : Number.NaN;
  if (number >= min && number <= max) return number;
  throw new BadValue(`${quoteValue(text)} is not an integer from ${min} to ${max}`, remedy);
}

export function parsePort(text: string): number {
  return parseInteger(text, 1, 65_535, "use a port such as 10101");
}

const UNIT_MS: Readonly<Record<string, number>> = { ms: 1, s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 };

/** Parses a duration and returns milliseconds. A number without a unit means seconds. */
export function parseTimeout(text: string): number {
  const [, digits, unit = "s"] = /^(\d{1,9})(ms|s|m|h|d)?$/.exec(text.trim()) ?? [];
  const ms = Number(digits) * (UNIT_MS[unit] ?? 0);
  if (ms >= MIN_TIMEOUT_MS && ms <= MAX_TIMEOUT_MS) return ms;
  throw new BadValue(`${quoteValue(text)} is not a duration from 1s to 24h`, "use a value such as 90s, 5m or 2h");
}

const HOST = /^(?:\*|(?:\*\.)?[a-z0-9_](?:[a-z0-9_-]{0,62})(?:\.[a-z0-9_][a-z0-9_-]{0,62})*)$/;

/**
 * Parses hostnames separated by commas or spaces. `*.example.com` matches all subdomains, and `*` matches any name. A
 * port suffix is ignored, because the frontend determines the port.
 */
export function parseHostnames(text: string): string[] {
  const names = text.split(/[\s,]+/).filter((name) => name !== "");
  return [...new Set(names.map(parseHostname))];
}

export function parseHostname(text: string): string {
  const plain = text.toLowerCase().replace(/:\d+$/, "").replace(/\.$/, "");
  const ascii = /^[\x20-\x7e]*$/.test(plain) ? plain : (URL.parse(`http://${plain}`)?.hostname ?? plain);
  if (ascii.length <= 253 && HOST.test(ascii)) return ascii;
  throw new BadValue(
    `${quoteValue(text)} is not a valid hostname`,
    "use names such as shop.example.com or *.shop.example.com",
  );
}

/** Printable ASCII, excluding characters that terminate a URL path. */
const PATH = /^\/[!$-~]*$/;

/** Parses a path prefix in the encoded form that browsers send. */
export function parsePath(text: string): string {
  const trimmed = text.trim();
  if (trimmed.length <= 512 && PATH.test(trimmed) && !trimmed.includes("?")) return trimmed;
  throw new BadValue(
    `${quoteValue(text)} is not a valid path`,
    "use a path that begins with /, without a query, and percent-encode spaces and non-ASCII text, as in /caf%C3%A9",
  );
}

/** Parses space-separated paths. A leading `-i` makes them case-insensitive. */
export function parsePaths(text: string): { readonly paths: readonly string[]; readonly ignoreCase: boolean } {
  const words = text.split(/\s+/).filter((each) => each !== "");
  const ignoreCase = words[0] === "-i";
  const found = (ignoreCase ? words.slice(1) : words).map(parsePath);
  if (found.length === 0)
    throw new BadValue(`${quoteValue(text)} has no path`, "add a path after -i, such as -i /cart");
  return { paths: ignoreCase ? found.map((each) => each.toLowerCase()) : found, ignoreCase };
}

/** Parses network prefixes separated by spaces or commas. */
export function parseNetworks(text: string): string[] {
  const words = text.split(/[\s,]+/).filter((each) => each !== "");
  // Reject an empty list, which would allow all clients.
  return (words.length === 0 ? [text] : words).map((each) => {
    const prefix = tryParsePrefix(each);
    if (prefix !== undefined) return formatPrefix(prefix);
    if (tryParseIp(each) !== undefined) return each;
    throw new BadValue(`${quoteValue(each)} is not a valid network`, "use networks such as 10.0.0.0/8 192.168.1.7");
  });
}

const PASSWORD = /^(?:[./0-9A-Za-z]{13}|\$(?:1|2[abxy]|5|6|y)\$[./0-9A-Za-z$,=]{1,200})$/;

/** Parses `realm:user:hash`. */
export function parseCredentials(text: string): NonNullable<HttpOptions["auth"]> {
  const remedy = "use realm:user:hash, with a hash made by `openssl passwd -6`";
  const [realm, user, hash, ...rest] = text.split(":").map((part) => part.trim());
  // The value is a secret, so errors must not include it.
  if (realm === undefined || user === undefined || hash === undefined || rest.length > 0)
    throw new BadValue("must have exactly three colon-separated parts", remedy);
  if (!/^[\x20-\x21\x23-\x5b\x5d-\x7e]{1,200}$/.test(realm))
    throw new BadValue("has a realm that is empty or contains quotes or non-ASCII characters", remedy);
  if (!/^[\x21-\x7e]{1,200}$/.test(user))
    throw new BadValue("has a user name that is empty or contains spaces", remedy);
  if (!PASSWORD.test(hash)) throw new BadValue("has a password that is not a crypt(3) hash", remedy);
  return { realm, user, hash };
}

const NAME = "[A-Za-z0-9_.-]{1,64}";
/** Hash-based algorithms. */
const HASHED = new RegExp(`^(?:source|uri|url_param ${NAME}|hdr\\(${NAME}\\))$`);

/** Parses the name of an HAProxy load balancing algorithm. */
export function parseBalance(text: string): Directive {
  const normalized = text.trim().replace(/\s+/g, " ");
  const [algorithm = "", ...rest] = normalized.split(" ");
  const canonical = [algorithm.toLowerCase(), ...rest].join(" ");
  // static-rr is roundrobin with fixed weights, but slots need to change their weights at runtime.
  if (canonical === "static-rr") return directive`roundrobin`;
  if (["roundrobin", "leastconn", "first", "random"].includes(canonical)) return directive`${word(canonical)}`;
  if (HASHED.test(canonical)) {
    const [name = "", argument] = canonical.split(" ");
    const header = /^hdr\((.*)\)$/.exec(name)?.[1];
    if (header !== undefined) return directive`hdr(${word(header)})`;
    return argument === undefined ? directive`${word(name)}` : directive`${word(name)} ${word(argument)}`;
  }
  const remedy = "use roundrobin, leastconn, first, random, source, uri, url_param NAME or hdr(NAME)";
  throw new BadValue(`${quoteValue(text)} is not a supported load balancing algorithm`, remedy);
}

/** The allowed bind options and their value patterns. These options affect only the clients of one port. */
const BIND_OPTIONS: Readonly<Record<string, RegExp | undefined>> = {
  "accept-proxy": undefined,
  "defer-accept": undefined,
  tfo: undefined,
  "no-sslv3": undefined,
  "no-tlsv10": undefined,
  "no-tlsv11": undefined,
  "no-tlsv12": undefined,
  "no-tls-tickets": undefined,
  "force-tlsv12": undefined,
  "force-tlsv13": undefined,
  "ssl-min-ver": /^TLSv1\.[0-3]$/,
  "ssl-max-ver": /^TLSv1\.[0-3]$/,
  alpn: /^[\w/.,-]{1,100}$/,
  ciphers: /^[\w:+!@=.-]{1,1000}$/,
  ciphersuites: /^[\w:]{1,500}$/,
  curves: /^[\w:-]{1,200}$/,
  maxconn: /^[1-9]\d{0,6}$/,
};

/** Parses bind options in HAProxy syntax. */
export function parseBindOptions(text: string): Directive {
  const words = text.split(/\s+/).filter((each) => each !== "");
  const options: Directive[] = [];
  while (words.length > 0) {
    const name = words.shift() ?? "";
    const remedy = `choose from ${Object.keys(BIND_OPTIONS).join(", ")}`;
    if (!Object.hasOwn(BIND_OPTIONS, name))
      throw new BadValue(`${quoteValue(name)} is not a supported bind option`, remedy);
    const valuePattern = BIND_OPTIONS[name];
    const value = valuePattern === undefined ? undefined : (words.shift() ?? "");
    if (value !== undefined && valuePattern?.test(value) === false)
      throw new BadValue(
        `${quoteValue(value)} is not a valid value for ${name}`,
        "use the syntax in the HAProxy manual",
      );
    options.push(value === undefined ? directive`${word(name)}` : directive`${word(name)} ${word(value)}`);
  }
  return joinDirectives(options);
}

export function quoteValue(text: string): string {
  return JSON.stringify(text.length > 60 ? `${text.slice(0, 60)}…` : text);
}

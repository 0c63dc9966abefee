import { type Ip, type Prefix, tryParseIp, tryParsePrefix } from "../address.ts";
import { messageOf, NetError } from "../error.ts";
import { DOCUMENT_LIMITS, findJsonExcess } from "./limits.ts";
import { isObject } from "./object.ts";
import type { Parser } from "./shape.ts";

// Reads the JSON that runtimes send to plugins. The runtimes are written in Go, and rely on its decoding rules.

/**
 * A JSON object in the configuration, with its path for error messages. Key lookup ignores case, like Go's JSON
 * decoder. An exact match takes precedence. Without an exact match, the last case-insensitive match is used. (Go always
 * takes the last match, but runtimes reorder keys.) `null` and the empty string count as absent because Go plugins
 * cannot distinguish them from a missing key. Unknown keys are preserved and ignored.
 */
export interface ConfigObject {
  /** Path such as `ipam.ranges[0][1]`. Empty for the root object. */
  readonly at: string;
  readonly fields: Readonly<Record<string, unknown>>;
}

/** Bounds recursion. Real configurations are about eight levels deep. */
const LIMITS = { ...DOCUMENT_LIMITS, depth: 32 };
/** Maximum characters of an invalid value to quote in an error. */
const MAX_QUOTED_LENGTH = 100;

/** Parses a JSON object. Throws `invalid` on failure, using `what` to identify the input. */
export function decodeObject(text: string, what: string): Readonly<Record<string, unknown>> {
  const invalid = (reason: string): NetError => new NetError("invalid", { tried: `decode ${what}`, reason });
  const excess = findJsonExcess(text, LIMITS);
  if (excess !== undefined) throw invalid(excess.reason);
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch (error) {
    throw invalid(messageOf(error));
  }
  if (!isObject(value)) throw invalid(`${quoteValue(value)} is not an object`);
  return value;
}

/** Returns the full path of a key for error messages. */
export function keyPath(section: ConfigObject, key: string): string {
  return section.at === "" ? key : `${section.at}.${key}`;
}

/** Returns a key's raw value, or undefined if absent. See {@link ConfigObject} for the lookup rules. */
export function field(section: ConfigObject, key: string): unknown {
  const { fields } = section;
  const spelling = Object.hasOwn(fields, key) ? key : findKeyIgnoringCase(fields, key);
  const value = spelling === undefined ? undefined : fields[spelling];
  return value === null || value === "" ? undefined : value;
}

function findKeyIgnoringCase(fields: ConfigObject["fields"], key: string): string | undefined {
  const folded = key.toLowerCase();
  return Object.keys(fields).findLast((name) => name.length === key.length && name.toLowerCase() === folded);
}

/** The decoded value of a key, or undefined when it is absent. */
export function optional<T>(section: ConfigObject, key: string, decode: Parser<T>): T | undefined {
  const value = field(section, key);
  return value === undefined ? undefined : decode(value, keyPath(section, key));
}

/** The decoded value of a key; throws `invalid` when it is absent. */
export function required<T>(section: ConfigObject, key: string, decode: Parser<T>): T {
  const value = optional(section, key, decode);
  if (value !== undefined) return value;
  throw new NetError("invalid", {
    tried: `read ${keyPath(section, key)}`,
    reason: "the key is missing",
  });
}

/** Returns a nested object, or an empty object if the key is absent. */
export function child(section: ConfigObject, key: string): ConfigObject {
  return optional(section, key, asObject) ?? { at: keyPath(section, key), fields: {} };
}

/** The decoded elements of a list, which is empty when the key is absent. */
export function readList<T>(section: ConfigObject, key: string, decode: Parser<T>): readonly T[] {
  return optional(section, key, arrayOf(decode)) ?? [];
}

/** Decodes a list element by element. */
export function arrayOf<T>(decode: Parser<T>): Parser<readonly T[]> {
  return (value, at) => {
    if (!Array.isArray(value)) throw unexpectedValueError(value, at, "a list");
    return value.map((element: unknown, index) => decode(element, `${at}[${index}]`));
  };
}

/** Decodes a JSON object. */
export const asObject: Parser<ConfigObject> = (value, at) => {
  if (!isObject(value)) throw unexpectedValueError(value, at, "an object");
  return { at, fields: value };
};

/** Decodes a string. */
export const asText: Parser<string> = (value, at) => {
  if (typeof value !== "string") throw unexpectedValueError(value, at, "a string");
  return value;
};

export const asAbsolutePath: Parser<string> = (value, at) => {
  const path = asText(value, at);
  if (!/^\/[^\0]*$/.test(path) || path.length > 4095) throw unexpectedValueError(value, at, "an absolute path");
  return path;
};

/** Decodes a boolean. Like Go, rejects the strings "true" and "false". */
export const asFlag: Parser<boolean> = (value, at) => {
  if (typeof value !== "boolean") throw unexpectedValueError(value, at, "true or false");
  return value;
};

/** Decodes an integer from `min` to `max`, inclusive. */
export function asInteger(min: number, max: number): Parser<number> {
  return (value, at) => {
    if (typeof value === "number" && Number.isInteger(value) && value >= min && value <= max) return value;
    throw unexpectedValueError(value, at, `a whole number from ${min} to ${max}`);
  };
}

/** Decodes a case-insensitive keyword and returns its spelling from `words`. */
export function asKeyword<const W extends string>(words: readonly W[]): Parser<W> {
  return (value, at) => {
    const folded = asText(value, at).toLowerCase();
    const word = words.find((candidate) => candidate.toLowerCase() === folded);
    if (word === undefined) throw unexpectedValueError(value, at, `one of ${words.join(", ")}`);
    return word;
  };
}

/** Decodes an address without prefix length. */
export const asIp: Parser<Ip> = (value, at) => {
  const ip = typeof value === "string" ? tryParseIp(value) : undefined;
  if (ip === undefined) throw unexpectedValueError(value, at, "an IP address such as 10.1.0.5 or fd01::5");
  return ip;
};

/** Decodes a CIDR address; host bits are kept. */
export const asPrefix: Parser<Prefix> = (value, at) => {
  const prefix = typeof value === "string" ? tryParsePrefix(value) : undefined;
  if (prefix === undefined) throw unexpectedValueError(value, at, "a CIDR address such as 10.1.0.0/16");
  return prefix;
};

/** Decodes an address and discards any prefix length. */
export const asIpOrPrefix: Parser<Ip> = (value, at) => {
  const ip = typeof value === "string" ? (tryParsePrefix(value)?.ip ?? tryParseIp(value)) : undefined;
  if (ip === undefined) throw unexpectedValueError(value, at, "an IP address, with or without its prefix length");
  return ip;
};

/**
 * Decodes a MAC address into lowercase, colon-separated form. Like the kernel, rejects multicast addresses and the
 * all-zero address.
 */
export const asMac: Parser<string> = (value, at) => {
  const mac = typeof value === "string" ? value.toLowerCase().replaceAll("-", ":") : "";
  const valid = /^[0-9a-f][02468ace](:[0-9a-f]{2}){5}$/.test(mac) && mac !== "00:00:00:00:00:00";
  if (!valid) throw unexpectedValueError(value, at, "a unicast MAC address such as 02:42:0a:01:00:05");
  return mac;
};

/** Builds an error that reports the key, its invalid value and the expected format. */
export function unexpectedValueError(value: unknown, at: string, expected: string): NetError {
  return new NetError("invalid", {
    tried: `read ${at}`,
    reason: `the value is ${quoteValue(value)}`,
    remedy: `specify ${expected}`,
  });
}

function quoteValue(value: unknown): string {
  const text = JSON.stringify(value) ?? "undefined";
  return text.length <= MAX_QUOTED_LENGTH ? text : `${text.slice(0, MAX_QUOTED_LENGTH)}…`;
}

import { formatIp, formatPrefix, tryParseIp, tryParsePrefix } from "../address.ts";
import { equalData } from "../collections/equal-data.ts";

/** A validation error at a field path such as `ports[3].protocol`. */
export class ShapeError extends Error {
  readonly at: string;
  readonly problem: string;

  constructor(at: string, problem: string) {
    super(at === "" ? problem : `${at}: ${problem}`);
    this.name = "ShapeError";
    this.at = at;
    this.problem = problem;
  }
}

/**
 * Validates an untrusted value and returns its canonical form, or throws a ShapeError for the path `at`. Parsers never
 * modify their input.
 */
export type Parser<T> = (value: unknown, at: string) => T;

/** An optional field. If it is missing or undefined, the result omits it. */
export interface Maybe<T> {
  readonly maybe: Parser<T>;
}

/** One parser for each field of T, in the canonical order of the fields. */
export type Shape<T> = {
  readonly [K in keyof T]-?: object extends Pick<T, K> ? Maybe<Exclude<T[K], undefined>> : Parser<T[K]>;
};

export function maybe<T>(parser: Parser<T>): Maybe<T> {
  return { maybe: parser };
}

const CONTROL = /\p{Cc}/u;

/** Accepts a well-formed Unicode string of `min` to `max` UTF-16 code units without control characters. */
export function text(max: number, min = 1): Parser<string> {
  return (value, at) => {
    if (typeof value !== "string") throw new ShapeError(at, `expected text, got ${describeType(value)}`);
    if (value.length < min) throw new ShapeError(at, "is empty");
    if (value.length > max) throw new ShapeError(at, `is longer than ${max} characters`);
    if (CONTROL.test(value)) throw new ShapeError(at, "contains a control character");
    if (!value.isWellFormed()) throw new ShapeError(at, "is not valid Unicode");
    return value;
  };
}

/** Accepts a string that matches `pattern`. `expected` describes the pattern in error messages. */
export function matching(pattern: RegExp, expected: string, max: number): Parser<string> {
  const plain = text(max);
  return (value, at) => {
    const found = plain(value, at);
    if (!pattern.test(found)) throw new ShapeError(at, `is ${quote(found)}; expected ${expected}`);
    return found;
  };
}

export function integer(min: number, max: number): Parser<number> {
  return (value, at) => {
    if (typeof value !== "number" || !Number.isSafeInteger(value) || value < min || value > max)
      throw new ShapeError(at, `expected an integer from ${min} to ${max}, got ${quote(value)}`);
    return value;
  };
}

export function flag(value: unknown, at: string): boolean {
  if (typeof value !== "boolean") throw new ShapeError(at, `expected true or false, got ${quote(value)}`);
  return value;
}

/** Accepts one of the given strings. */
export function oneOf<const T extends string>(...words: readonly T[]): Parser<T> {
  return (value, at) => {
    const found = words[words.indexOf(value as T)];
    if (found === undefined) throw new ShapeError(at, `expected one of ${words.join(", ")}, got ${quote(value)}`);
    return found;
  };
}

/** Shared by all empty lists to save memory, because most tasks have several empty lists. */
const EMPTY: readonly never[] = [];

export function list<T>(item: Parser<T>, max: number, min = 0): Parser<readonly T[]> {
  return (value, at) => {
    if (!Array.isArray(value)) throw new ShapeError(at, `expected a list, got ${describeType(value)}`);
    if (value.length < min) throw new ShapeError(at, "is an empty list");
    if (value.length > max) throw new ShapeError(at, `has more than ${max} entries`);
    return value.length === 0 ? EMPTY : value.map((entry, index) => item(entry, `${at}[${index}]`));
  };
}

/**
 * Reuses the previous result if the new result is equal to it. Consecutive facts then share common values in memory,
 * such as the agent of a node's tasks. An input that equals the previous result is not validated again.
 */
export function interned<T>(parser: Parser<T>): Parser<T> {
  let last: T | undefined;
  return (value, at) => {
    if (last !== undefined && equalData(last, value)) return last;
    const found = parser(value, at);
    if (last === undefined || !equalData(last, found)) last = found;
    return last;
  };
}

/** Accepts a list of strings, removes duplicates and sorts it by UTF-16 code unit. */
export function textSet(item: Parser<string>, max: number): Parser<readonly string[]> {
  const all = list(item, max);
  return (value, at) => {
    const found = all(value, at);
    return found.length < 2 ? found : [...new Set(found)].sort();
  };
}

/** Accepts a string-to-string map and sorts its keys. */
export function textRecord(item: Parser<string>, max: number): Parser<Readonly<Record<string, string>>> {
  return (value, at) => {
    const names = Object.keys(plainObject(value, at));
    if (names.length > max) throw new ShapeError(at, `has more than ${max} entries`);
    names.sort();
    return Object.fromEntries(names.map((name) => [item(name, at), item(readField(value, name), `${at}.${name}`)]));
  };
}

/** Accepts an object with the fields in `shape`. Unknown fields are dropped, or rejected in strict mode. */
export function object<T>(shape: Shape<T>, strict: "strict" | "lenient" = "lenient"): Parser<T> {
  const fields = Object.entries<Parser<unknown> | Maybe<unknown>>(shape).map(([name, parser]) =>
    typeof parser === "function"
      ? { name, parse: parser, isRequired: true }
      : { name, parse: parser.maybe, isRequired: false },
  );
  const known = new Set(fields.map(({ name }) => name));
  return (value, at) => {
    const input = plainObject(value, at);
    const unknown = strict === "strict" ? Object.keys(input).find((name) => !known.has(name)) : undefined;
    if (unknown !== undefined)
      throw new ShapeError(join(at, unknown), `is not a known key; expected one of ${[...known].join(", ")}`);
    const found: Record<string, unknown> = {};
    for (const { name, parse, isRequired } of fields) {
      const field = readField(input, name);
      if (field !== undefined) found[name] = parse(field, join(at, name));
      else if (isRequired) throw new ShapeError(join(at, name), "is missing");
    }
    return found as T;
  };
}

/** Accepts an IPv4 or IPv6 address and returns its canonical form. */
export function ipText(value: unknown, at: string): string {
  const ip = typeof value === "string" ? tryParseIp(value) : undefined;
  if (ip === undefined) throw new ShapeError(at, `expected an IP address, got ${quote(value)}`);
  // Valid IPv4 input is already canonical. Reuse the input string, because formatting would build a rope (a string
  // stored as seven linked parts), which uses more memory.
  return ip.family === 4 ? String(value) : formatIp(ip);
}

/** Accepts CIDR notation, optionally for one family only, and returns its canonical form. */
export function prefixText(family?: 4 | 6): Parser<string> {
  return (value, at) => {
    const prefix = typeof value === "string" ? tryParsePrefix(value) : undefined;
    if (prefix === undefined || (family !== undefined && prefix.ip.family !== family))
      throw new ShapeError(
        at,
        `expected an IPv${family ?? "4 or IPv6"} address with prefix length, got ${quote(value)}`,
      );
    return formatPrefix(prefix);
  };
}

function plainObject(value: unknown, at: string): object {
  if (typeof value !== "object" || value === null || Array.isArray(value))
    throw new ShapeError(at, `expected an object, got ${describeType(value)}`);
  return value;
}

/** Returns an own property, ignoring inherited properties. */
export function readField(value: unknown, name: string): unknown {
  if (typeof value !== "object" || value === null || !Object.hasOwn(value, name)) return undefined;
  return (value as Readonly<Record<string, unknown>>)[name];
}

function join(at: string, name: string): string {
  return at === "" ? name : `${at}.${name}`;
}

/** Formats and truncates a value for an error message. */
function quote(value: unknown): string {
  const words = typeof value === "object" ? describeType(value) : (JSON.stringify(value) ?? describeType(value));
  return words.length > 80 ? `${words.slice(0, 80)}…` : words;
}

function describeType(value: unknown): string {
  if (value === null) return "null";
  if (Array.isArray(value)) return "a list";
  if (typeof value === "object") return "an object";
  return value === undefined ? "nothing" : typeof value;
}

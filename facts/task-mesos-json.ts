import { asRecord } from "../lib/object.ts";

/** An unvalidated JSON object. */
export type JsonObject = Readonly<Record<string, unknown>>;

/** Returns the value if it is an array, or else an empty array. */
export function asList(value: unknown): readonly unknown[] {
  return Array.isArray(value) ? value : [];
}

/** Returns the value if it is a string. */
export function stringOrUndefined(value: unknown): string | undefined {
  return typeof value === "string" ? value : undefined;
}

/** The member reached by `keys` through nested objects; undefined when one of them is missing. */
export function readMember(value: unknown, ...keys: readonly string[]): unknown {
  let at = value;
  for (const key of keys) at = asRecord(at)[key];
  return at;
}

/** Reads a Mesos ID, `{"value": "…"}`. Returns undefined for lone surrogates, which cannot be encoded in a key. */
export function readId(value: unknown): string | undefined {
  const text = stringOrUndefined(readMember(value, "value"));
  return text?.isWellFormed() ? text : undefined;
}

/**
 * Returns the value if it is an integer in range. Accepts digit strings, which protobuf JSON uses for 64-bit values.
 */
export function integerInRange(value: unknown, min: number, max: number): number | undefined {
  const number = typeof value === "string" && /^\d{1,15}$/.test(value) ? Number(value) : value;
  return typeof number === "number" && Number.isInteger(number) && number >= min && number <= max ? number : undefined;
}

/** Converts Mesos `Labels` to key-value pairs, in order. A missing value becomes an empty string. */
export function readLabels(value: unknown): readonly (readonly [key: string, value: string])[] {
  return asList(readMember(value, "labels")).flatMap((label) => {
    const key = stringOrUndefined(readMember(label, "key"));
    return key === undefined ? [] : [[key, stringOrUndefined(readMember(label, "value")) ?? ""] as const];
  });
}

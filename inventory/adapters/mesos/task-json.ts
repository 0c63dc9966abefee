import { asList, readMember, stringOrUndefined } from "../../../lib/formats/lenient-json.ts";

/** Reads a Mesos ID, `{"value": "…"}`. Returns undefined for lone surrogates, which cannot be encoded in a key. */
export function readId(value: unknown): string | undefined {
  const text = stringOrUndefined(readMember(value, "value"));
  return text?.isWellFormed() ? text : undefined;
}

/** Converts Mesos `Labels` to key-value pairs, in order. A missing value becomes an empty string. */
export function readLabels(value: unknown): readonly (readonly [key: string, value: string])[] {
  return asList(readMember(value, "labels")).flatMap((label) => {
    const key = stringOrUndefined(readMember(label, "key"));
    return key === undefined ? [] : [[key, stringOrUndefined(readMember(label, "value")) ?? ""] as const];
  });
}

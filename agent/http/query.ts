import { NetError } from "../../lib/error.ts";

/** Maximum length of a parameter value. Fits the longest cursor, which is a fact's kind and key. */
const MAX_VALUE_LENGTH = 1100;

/**
 * Parses query parameters. Throws a NetError `invalid` for a duplicate or unknown parameter, because ignoring a
 * misspelled filter would return unfiltered results.
 */
export function readQuery<Key extends string>(
  query: URLSearchParams,
  known: readonly Key[],
): Readonly<Partial<Record<Key, string>>> {
  const values: Partial<Record<Key, string>> = {};
  for (const [name, value] of query) {
    const key = known.find((each) => each === name);
    if (key === undefined) throw parameterError(name, "is unknown", suggestParameters(known));
    if (values[key] !== undefined) throw parameterError(name, "is repeated");
    if (value.length > MAX_VALUE_LENGTH) throw parameterError(name, `exceeds ${MAX_VALUE_LENGTH} characters`);
    values[key] = value;
  }
  return values;
}

/** Parses an integer within inclusive bounds. Returns `fallback` if the parameter is missing. */
export function readNumber(
  name: string,
  value: string | undefined,
  { min, max, fallback }: { readonly min: number; readonly max: number; readonly fallback: number },
): number {
  if (value === undefined) return fallback;
  const number = Number(value);
  if (/^\d{1,10}$/.test(value) && number >= min && number <= max) return number;
  throw parameterError(name, `must be an integer from ${min} to ${max}`);
}

/** Validates an optional parameter against `choices`. */
export function readChoice<Choice extends string>(
  name: string,
  value: string | undefined,
  choices: readonly Choice[],
): Choice | undefined {
  if (value === undefined) return undefined;
  const choice = choices.find((each) => each === value);
  if (choice === undefined) throw parameterError(name, `must be one of ${choices.join(", ")}`);
  return choice;
}

function suggestParameters(known: readonly string[]): string {
  return known.length === 0 ? "call this route without parameters" : `use one of ${known.join(", ")}`;
}

function parameterError(name: string, reason: string, remedy?: string): NetError {
  return new NetError("invalid", {
    tried: `read the query parameter ${JSON.stringify(name.slice(0, 60))}`,
    reason: `the parameter ${reason}`,
    ...(remedy === undefined ? {} : { remedy }),
  });
}

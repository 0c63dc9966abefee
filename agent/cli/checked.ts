import { InvalidArgumentError } from "commander";
import { NetError } from "../../lib/error.ts";

/** Invalid command-line input. The command exits with the usage status. */
export class UsageError extends NetError {}

/** Wraps an option or argument parser so that its NetErrors are reported as usage errors. */
export function withUsageErrors<T>(parse: (text: string) => T): (text: string) => T {
  return (text) => {
    try {
      return parse(text);
    } catch (error) {
      if (error instanceof NetError) throw new InvalidArgumentError(error.message);
      throw error;
    }
  };
}

/** Returns a parser for an integer in an inclusive range. */
export function integerInRange(min: number, max: number): (text: string) => number {
  return (text) => {
    const number = Number(text);
    if (/^\d{1,9}$/.test(text) && number >= min && number <= max) return number;
    throw new InvalidArgumentError(`expected an integer from ${min} to ${max}`);
  };
}

/** Like {@link withUsageErrors}, for a repeatable option. */
export function repeatable<T>(
  parse: (text: string) => T,
): (text: string, previous: readonly T[] | undefined) => readonly T[] {
  return (text, previous) => [...(previous ?? []), withUsageErrors(parse)(text)];
}

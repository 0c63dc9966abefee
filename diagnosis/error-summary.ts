import { messageOf, NetError } from "../lib/error.ts";

/** An error message with an optional suggested fix. */
export interface ErrorSummary {
  readonly said: string;
  readonly remedy?: string;
}

/** Splits an error into its message and suggested fix, which findings display separately. */
export function summarizeError(error: unknown): ErrorSummary {
  if (!(error instanceof NetError)) return { said: messageOf(error) };
  const { tried, said, remedy } = error;
  return {
    said: said === undefined ? `cannot ${tried}` : `cannot ${tried}: ${said}`,
    ...(remedy !== undefined && { remedy }),
  };
}

import { messageOf, NetError } from "../../lib/error.ts";

/** An error message with an optional suggested fix. */
export interface ErrorSummary {
  readonly reason: string;
  readonly remedy?: string;
}

/** Splits an error into its message and suggested fix, which findings display separately. */
export function summarizeError(error: unknown): ErrorSummary {
  if (!(error instanceof NetError)) return { reason: messageOf(error) };
  const { tried, reason, remedy } = error;
  return {
    reason: reason === undefined ? `cannot ${tried}` : `cannot ${tried}: ${reason}`,
    ...(remedy !== undefined && { remedy }),
  };
}

import { NetError } from "../../lib/error.ts";

/**
 * These values of `error.said` are part of the protocol and must never change. Released clients match on the text,
 * because released agents identify these errors in no other way.
 */
export const ERROR_CAUSES = {
  "unknown-path": "there is no such path",
  "l4lb-unavailable": "the setting l4lb is off",
} as const;

/** Identifies the API errors that clients handle specially. */
export function classifyApiError(error: unknown): keyof typeof ERROR_CAUSES | undefined {
  if (!(error instanceof NetError)) return undefined;
  if (error.said === ERROR_CAUSES["unknown-path"]) return "unknown-path";
  // Match the setting name instead of the whole text. This also detects a load balancer that could not start because of
  // its l4lb settings.
  return error.code === "unavailable" && error.said?.includes("l4lb") ? "l4lb-unavailable" : undefined;
}

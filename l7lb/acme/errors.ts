import { NetError } from "../../lib/error.ts";
import type { Problem } from "./replies.ts";

/** The class of a failure. It decides the retry delay and the suggested fix, and is published in facts. */
export type FailureCause =
  | "binding-required"
  | "account"
  | "contact"
  | "unreachable"
  | "untrusted"
  | "node"
  | "unavailable"
  | "rate-limit"
  | "dns"
  | "caa"
  | "challenge"
  | "name"
  | "other";

export interface AcmeErrorDetails {
  readonly reason: FailureCause;
  /** The ACME error type without its namespace, such as `badNonce`. */
  readonly type?: string | undefined;
  /** The HTTP status, if the server rejected a request. */
  readonly status?: number | undefined;
  /** The delay that the server requested with `Retry-After`. */
  readonly waitMs?: number | undefined;
}

/** A failed ACME operation. */
export class AcmeError extends NetError {
  readonly details: AcmeErrorDetails;

  constructor(tried: string, reason: string, details: AcmeErrorDetails) {
    super("unavailable", { tried, reason });
    this.details = details;
  }
}

/** RFC 8555, section 6.7. */
const CAUSES: ReadonlyMap<string, FailureCause> = new Map([
  ["externalAccountRequired", "binding-required"],
  ["userActionRequired", "account"],
  ["invalidContact", "contact"],
  ["unsupportedContact", "contact"],
  ["rateLimited", "rate-limit"],
  ["serverInternal", "unavailable"],
  ["badNonce", "unavailable"],
  ["dns", "dns"],
  ["caa", "caa"],
  ["connection", "challenge"],
  ["incorrectResponse", "challenge"],
  ["tls", "challenge"],
  ["rejectedIdentifier", "name"],
  ["unsupportedIdentifier", "name"],
]);

/** Converts a problem document to an error. `fallback` and `details.reason` apply if the document specifies neither. */
export function problemToError(
  tried: string,
  problem: Problem,
  fallback: string,
  details: AcmeErrorDetails,
): AcmeError {
  const type = problem?.type.replace("urn:ietf:params:acme:error:", "");
  const reason = CAUSES.get(type ?? "") ?? details.reason;
  return new AcmeError(tried, (problem?.detail || problem?.type || fallback).slice(0, 500), {
    ...details,
    type,
    reason,
  });
}

export function malformedReplyError(problem: string): AcmeError {
  return new AcmeError("read the ACME server's reply", `malformed ACME reply (${problem})`, { reason: "other" });
}

/** Returns true if the server understood a request and rejected it, so that repeating the request cannot help. */
export function isRejection(error: unknown): error is AcmeError {
  if (!(error instanceof AcmeError)) return false;
  return error.details.status !== undefined && !isTransient(error);
}

export function isTransient({ details: { reason } }: AcmeError): boolean {
  return reason === "unavailable" || reason === "unreachable" || reason === "rate-limit";
}

/**
 * The codes of a {@link NetError}. The set is closed so that each front end (CNI, Docker, the CLI) can map every code
 * in one place.
 */
export const ERROR_CODES = [
  "already-exists",
  "busy",
  "conflict",
  "exhausted",
  "internal",
  "invalid",
  "io",
  "kernel",
  "not-found",
  "permission",
  "timeout",
  "unavailable",
  "unsupported",
] as const;
export type ErrorCode = (typeof ERROR_CODES)[number];

export interface NetErrorDetails {
  /** The failed operation, as a verb phrase: `add route 10.0.0.0/8 via 10.1.0.1`. */
  readonly tried: string;
  /** The cause, such as an errno name or kernel message. In JSON, this field is `said`. */
  readonly reason?: string;
  /** The suggested fix, as an imperative. */
  readonly remedy?: string;
  /** The errno name, such as `EEXIST`, if a system call or kernel request failed. */
  readonly errno?: string;
  readonly cause?: unknown;
}

/** The error class for all external failures. Programming errors throw a plain Error instead. */
export class NetError extends Error {
  readonly code: ErrorCode;
  readonly tried: string;
  readonly reason: string | undefined;
  readonly remedy: string | undefined;
  readonly errno: string | undefined;

  constructor(code: ErrorCode, details: NetErrorDetails) {
    super(formatMessage(details), details.cause === undefined ? undefined : { cause: details.cause });
    this.name = "NetError";
    this.code = code;
    this.tried = details.tried;
    this.reason = details.reason;
    this.remedy = details.remedy;
    this.errno = details.errno;
  }
}

function formatMessage({ tried, reason, remedy }: NetErrorDetails): string {
  const first = reason === undefined ? `cannot ${tried}` : `cannot ${tried}: ${reason}`;
  return remedy === undefined ? first : `${first}; ${remedy}`;
}

/** Checks for a NetError with the given errno name. Use this to distinguish kernel errors. */
export function hasErrno(error: unknown, errno: string): boolean {
  return error instanceof NetError && error.errno === errno;
}

/** Returns the message of any thrown value. */
export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

/** Returns the message and stack trace for a bug report. The first call loads source maps, so use it only for bugs. */
export function stackOf(error: unknown): string {
  return (error instanceof Error && error.stack) || messageOf(error);
}

/** Returns `error` if it is a NetError. Anything else indicates a bug and is rethrown. */
export function asNetError(error: unknown): NetError {
  if (error instanceof NetError) return error;
  throw error;
}

/** Returns `error` if it is a NetError, and otherwise wraps it as a failure of the operation `tried`. */
export function wrapError(error: unknown, code: ErrorCode, tried: string): NetError {
  return error instanceof NetError ? error : new NetError(code, { tried, reason: messageOf(error), cause: error });
}

/** Returns the result of a synchronous `action`, or `fallback` if the action throws. */
export function tryOr<T, F = T>(action: () => T, fallback: F): T | F {
  try {
    return action();
  } catch {
    return fallback;
  }
}

/** Runs every step even if some fail, then throws an AggregateError with all failures. */
export function runAllSteps(steps: readonly (() => unknown)[]): void {
  const failures: unknown[] = [];
  for (const step of steps) {
    try {
      step();
    } catch (error) {
      failures.push(error);
    }
  }
  throwAll(failures);
}

/** Throws an AggregateError unless `failures` is empty. */
export function throwAll(failures: readonly unknown[]): void {
  if (failures.length > 0) throw new AggregateError(failures, failures.map(messageOf).join("; "));
}

/** Returns the result of a synchronous `action`, or undefined if the action fails with one of the errno names. */
export function ignoreErrno<T>(errnos: readonly string[], action: () => T): T | undefined {
  try {
    return action();
  } catch (error) {
    if (errnos.some((errno) => hasErrno(error, errno))) return undefined;
    throw error;
  }
}

/** Returns the result of a synchronous `action`, or the NetError that it throws. Other errors are bugs, and propagate. */
export function catchNetError<T>(action: () => T): T | NetError {
  try {
    return action();
  } catch (error) {
    return asNetError(error);
  }
}

/** A rejection handler for an optional query. It rethrows other errors, which are bugs. */
export function ignoreNetError(error: unknown): undefined {
  if (error instanceof NetError) return undefined;
  throw error;
}

import { type ErrorCode, NetError, type NetErrorDetails } from "../../lib/error.ts";

/** A NetError with an explicit HTTP status. */
export class HttpError extends NetError {
  readonly status: number;
  /** Headers required by the status, such as `Allow` or `Retry-After`. */
  readonly headers: Readonly<Record<string, string>>;

  constructor(status: number, code: ErrorCode, details: NetErrorDetails, headers: HttpError["headers"] = {}) {
    super(code, details);
    this.name = "HttpError";
    this.status = status;
    this.headers = headers;
  }
}

/** The body of an error response. */
export interface ErrorBody {
  readonly error: {
    readonly code: ErrorCode;
    /** The failed operation. The field name is part of the API. */
    readonly tried: string;
    /** The cause of the failure. The field name is part of the API. */
    readonly said?: string;
    readonly remedy?: string;
  };
}

export interface ErrorResponse {
  readonly status: number;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: ErrorBody;
}

/** The default HTTP status (RFC 9110, section 15) for each error code. */
const STATUS: Readonly<Record<ErrorCode, number>> = {
  "already-exists": 409,
  busy: 409,
  conflict: 409,
  exhausted: 503,
  internal: 500,
  invalid: 400,
  io: 500,
  kernel: 500,
  "not-found": 404,
  permission: 403,
  timeout: 504,
  unavailable: 503,
  unsupported: 501,
};

/** Converts a NetError to a response. Returns undefined for unexpected errors, whose details must not reach clients. */
export function toErrorResponse(error: unknown): ErrorResponse | undefined {
  if (!(error instanceof NetError)) return undefined;
  const { code, tried, reason, remedy } = error;
  const details = {
    code,
    tried,
    ...(reason === undefined ? {} : { said: reason }),
    ...(remedy === undefined ? {} : { remedy }),
  };
  const isHttpError = error instanceof HttpError;
  return {
    status: isHttpError ? error.status : STATUS[code],
    headers: isHttpError ? error.headers : {},
    body: { error: details },
  };
}

/** Returns the generic response for an unexpected error. */
export function internalErrorResponse(tried: string): ErrorResponse {
  const reason = "internal error";
  const remedy = "check the agent log and report the bug";
  return { status: 500, headers: {}, body: { error: { code: "internal", tried, said: reason, remedy } } };
}

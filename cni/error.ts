import { type ErrorCode, messageOf, NetError } from "../lib/error.ts";

/** Error codes from the "Error" section of CNI specification 1.1.0, plus code 8 from the Go library. */
export const CNI_ERROR = {
  incompatibleVersion: 1,
  /** The message must include the key and its value. */
  unsupportedField: 2,
  /** The runtime need not clean up. */
  unknownContainer: 3,
  /** The message must name the variables. */
  invalidEnvironment: 4,
  io: 5,
  decoding: 6,
  invalidConfig: 7,
  invalidNetns: 8,
  tryAgainLater: 11,
  /** Returned by STATUS if the plugin cannot serve ADD. */
  unavailable: 50,
} as const;

/**
 * The complete list of dcos-net error codes. The specification reserves 100 and above for plugins. The dcos-net codes
 * start at 110 because mesos-cni-port-mapper already defines 100 to 104.
 */
export const OWN_ERROR = {
  /** A bug in dcos-net. */
  internal: 110,
  /** No address or name is available. */
  exhausted: 111,
  /** The requested host port or address is in use. */
  conflict: 112,
  /** The interface or lease already exists. */
  alreadyExists: 113,
  /** A required interface, address, rule or plugin is missing. */
  notFound: 114,
  /** Any other kernel error. */
  kernel: 115,
  /** The caller is not root, or host policy denies the operation. */
  permission: 116,
  /** A delegated plugin failed without printing a valid error document. */
  plugin: 117,
  /** Docker has already attached the container to the overlay, so the container does not need the call. */
  attachedByDocker: 118,
} as const;

/** An error with a prescribed CNI code. In other cases, throw a NetError and let {@link toCniError} map it. */
export class CniError extends Error {
  readonly code: number;
  readonly details: string | undefined;

  constructor(code: number, message: string, details?: string) {
    super(message);
    this.name = "CniError";
    this.code = code;
    this.details = details;
  }
}

const CNI_CODE_BY_ERROR: Readonly<Record<ErrorCode, number>> = {
  "already-exists": OWN_ERROR.alreadyExists,
  busy: CNI_ERROR.tryAgainLater,
  conflict: OWN_ERROR.conflict,
  exhausted: OWN_ERROR.exhausted,
  internal: OWN_ERROR.internal,
  invalid: CNI_ERROR.invalidConfig,
  io: CNI_ERROR.io,
  kernel: OWN_ERROR.kernel,
  "not-found": OWN_ERROR.notFound,
  permission: OWN_ERROR.permission,
  timeout: CNI_ERROR.tryAgainLater,
  unavailable: CNI_ERROR.tryAgainLater,
  unsupported: CNI_ERROR.unsupportedField,
};

/** Errors that prevent a node from serving ADD. STATUS reports all of them as code 50. */
const BLOCKS_ADD: readonly ErrorCode[] = ["busy", "exhausted", "timeout", "unavailable"];

/**
 * Converts any thrown value to a CNI error. A NetError's remedy becomes `details`, which the Go library prints after a
 * semicolon. An AggregateError gets the code of its first error and the messages of all its errors.
 */
export function toCniError(error: unknown, verb: string): CniError {
  if (error instanceof CniError) return error;
  if (error instanceof NetError) {
    const code =
      verb === "STATUS" && BLOCKS_ADD.includes(error.code) ? CNI_ERROR.unavailable : CNI_CODE_BY_ERROR[error.code];
    const reason = error.reason === undefined ? "" : `: ${error.reason}`;
    return new CniError(code, `cannot ${error.tried}${reason}`, error.remedy);
  }
  if (error instanceof AggregateError && error.errors.length > 0) {
    const parts = error.errors.map((part) => toCniError(part, verb));
    const message = parts.map((part) => part.message).join("; ");
    return new CniError(parts[0]?.code ?? OWN_ERROR.internal, message, parts[0]?.details);
  }
  return new CniError(OWN_ERROR.internal, `internal error: ${messageOf(error)}`);
}

/** Formats the CNI error document for stdout. */
export function formatError(error: CniError, cniVersion: string): string {
  const details = error.details === undefined || error.details === "" ? {} : { details: error.details };
  return JSON.stringify({ cniVersion, code: error.code, msg: error.message, ...details }, null, 4);
}

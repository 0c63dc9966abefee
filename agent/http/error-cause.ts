import { NetError } from "../../lib/error.ts";

/** This value of `error.said` is part of the API. Clients identify the error in no other way. */
export const UNKNOWN_PATH = "there is no such path";

export function isUnknownPath(error: unknown): boolean {
  return error instanceof NetError && error.reason === UNKNOWN_PATH;
}

import { NetError } from "../../lib/error.ts";

/** This value of `error.said` must never change. Released agents and clients identify the error in no other way. */
export const UNKNOWN_PATH = "there is no such path";

export function isUnknownPath(error: unknown): boolean {
  return error instanceof NetError && error.said === UNKNOWN_PATH;
}

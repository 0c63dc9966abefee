import { NetError } from "../../lib/error.ts";

/** This value of `error.said` is part of the API. Clients can identify the error in no other way. */
export const L4LB_IS_OFF = "the setting l4lb is off";

/** Matches only the setting's name, to include a load balancer that could not start because of its settings. */
export function isL4lbUnavailable(error: unknown): boolean {
  return error instanceof NetError && error.code === "unavailable" && error.reason?.includes("l4lb") === true;
}

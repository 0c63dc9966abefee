import type { PathSeen } from "../observations.ts";

/** Returns the fraction of recent probes that were lost. */
export function lossOf({ sent, lost, hidesPings }: PathSeen): number {
  return sent === 0 || hidesPings === true ? 0 : lost / sent;
}

import type { PathObservation } from "../observations.ts";

/** Returns the fraction of recent probes that were lost. */
export function lossOf({ sent, lost, hidesPings }: PathObservation): number {
  return sent === 0 || hidesPings === true ? 0 : lost / sent;
}

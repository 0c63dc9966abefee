import type { PathObservation } from "../observations.ts";

/** Returns the fraction of recent probes that were lost. */
export function lossRatio({ sent, lost }: PathObservation): number {
  return sent === 0 ? 0 : lost / sent;
}

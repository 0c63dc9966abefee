import type { PathObservation } from "./observation.ts";

/** Clients start to notice at this loss ratio. */
const LOSSY_RATIO = 0.05;

/** Returns the fraction of recent probes that were lost. */
export function lossRatio({ sent, lost }: PathObservation): number {
  return sent === 0 ? 0 : lost / sent;
}

/** Returns true if the path loses enough probes to harm traffic, and chance does not explain the loss. */
export function isLossy(path: PathObservation): boolean {
  return lossRatio(path) >= LOSSY_RATIO && !path.isLossSporadic;
}

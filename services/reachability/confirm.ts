import type { PathObservation } from "./observation.ts";

/** Returns true if the pings show a problem. Firewalls often limit or filter only pings, so TCP must confirm it. */
export function needsConfirmation({ lost, full }: PathObservation): boolean {
  return lost > 0 || full?.passes === false;
}

/** Replaces the doubtful results of pings with the results of TCP probes of the same path. */
export function confirmPath(pings: PathObservation, tcp: PathObservation | undefined): PathObservation {
  if (!needsConfirmation(pings)) return pings;
  if (tcp?.silentMs !== undefined) return pings.silentMs === undefined ? { ...pings, isUnconfirmed: true } : pings;
  const { silentMs, isLossSporadic, full: _, ...rest } = pings;
  // No TCP probe has been answered yet, and too few have been lost to call the path silent.
  if (tcp === undefined || tcp.lost === tcp.sent) return { ...rest, sent: 0, lost: 0 };
  const { sent, lost, full } = tcp;
  // The evidence of the pings counts too, because TCP probes stop whenever the pings recover.
  const isSporadic = tcp.isLossSporadic && (pings.lost === 0 || isLossSporadic);
  return {
    ...rest,
    sent,
    lost,
    ...(isSporadic && { isLossSporadic: true }),
    ...(full && { full }),
    ...(silentMs !== undefined && { dropsPings: true }),
  };
}

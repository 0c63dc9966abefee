import { asWarning, type Hop } from "./hop.ts";
import { isPathFault } from "./reasons.ts";

/**
 * Turns an IPv6 failure into a warning if it is a usual configuration and IPv4 works, because clients then fall back at
 * once. Many programs listen only on IPv4, and many sites have no IPv6 outside the overlay.
 */
export function allowFallback(hop: Hop, isOnOverlay: boolean): Hop {
  if (hop.ok) return hop;
  const isRefused =
    hop.explanation?.reason === "no-listener" || (hop.result === "ECONNREFUSED" && !isPathFault(hop.explanation));
  return isRefused || !isOnOverlay ? asWarning({ ...hop, text: `${hop.text}; IPv4 works` }) : hop;
}

import type { Cancel, Clock } from "../lib/clock.ts";
import { every } from "../lib/every.ts";
import { Histogram } from "../lib/histogram.ts";

/** Time between two looks, milliseconds: what holds the event loop for longer is always seen. */
const POLL_INTERVAL_MS = 125;
/** Seconds. */
const BOUNDS = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10];

/** How late the event loop comes to what is due: gossip, queries and repairs wait for as long. */
export function loopDelays(): Histogram {
  return new Histogram(BOUNDS);
}

/** Measures into `delays` until called off. */
export function watchLoop(clock: Clock, delays: Histogram): Cancel {
  return every(clock, POLL_INTERVAL_MS, (lateMs) => delays.observe(lateMs / 1000));
}

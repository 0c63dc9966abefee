import { RESUMED_TIMEOUT_MS } from "./table.ts";

/** A kernel counter at the time of a reading. All times are monotonic milliseconds. */
export interface CounterSample {
  readonly key: string;
  readonly packets: number;
  readonly bytes: number;
  readonly readAt: number;
  readonly expiresAt: number;
}

export type CounterDelta = Pick<CounterSample, "key" | "packets" | "bytes">;

/** Allows for the kernel's timer resolution and for the delay between a dump and its decoding. */
const CLOCK_ERROR_MS = 50;
/** A dump can miss a counter while the kernel resizes the set, so a counter is remembered beyond its expiry. */
const RETENTION_MS = 30_000;

/** The last known value of each kernel counter. Turns the kernel's running totals into increments. */
export class Baseline {
  readonly samples = new Map<string, CounterSample>();

  /** Returns true if {@link advance} needs the time at which the counter's packets resumed. */
  isAmbiguous(sample: CounterSample): boolean {
    const known = this.samples.get(sample.key);
    return known !== undefined && sample.readAt >= known.expiresAt && sample.packets > known.packets;
  }

  /** Records a sample and returns its increment, if any. `resumedAt` is the time of the first packet after a pause. */
  advance(sample: CounterSample, resumedAt?: number): CounterDelta | undefined {
    const known = this.samples.get(sample.key);
    this.samples.set(sample.key, sample);
    const before = known === undefined || isRecreated(known, sample, resumedAt) ? { packets: 0, bytes: 0 } : known;
    const delta = { key: sample.key, packets: sample.packets - before.packets, bytes: sample.bytes - before.bytes };
    return delta.packets + delta.bytes === 0 ? undefined : delta;
  }

  forgetIfExpired({ key, expiresAt }: CounterSample, now: number): void {
    if (now > expiresAt + RETENTION_MS) this.samples.delete(key);
  }
}

/** Returns true if the counter has restarted from zero between two samples. If in doubt, it has not. */
function isRecreated(known: CounterSample, sample: CounterSample, resumedAt: number | undefined): boolean {
  if (sample.packets < known.packets || sample.bytes < known.bytes) return true;
  if (sample.readAt < known.expiresAt) return false;
  // Only a packet postpones the expiry, and that packet would have raised the old counter.
  if (sample.packets === known.packets) return sample.expiresAt > known.expiresAt + RETENTION_MS;
  // After a longer gap between readings, the record of the first packet has been replaced by that of a later one.
  const isReliable = sample.readAt - known.readAt < RESUMED_TIMEOUT_MS;
  return isReliable && resumedAt !== undefined && resumedAt > known.expiresAt + CLOCK_ERROR_MS;
}

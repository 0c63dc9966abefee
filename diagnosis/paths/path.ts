import type { FullSeen, PathSeen } from "../observations.ts";
import type { ProbeWord } from "./word.ts";

/** After so long a probe that hasn't come back counts as lost, milliseconds. */
const LOST_MS = 1000;
/** Small probes that loss is judged by. */
const JUDGED = 40;
/** Lost in a row, they mean that nothing passes. */
const SILENT_AFTER = 4;
/** Full-sized probes lost in a row, while small ones pass, that mean that none passes. */
const BLOCKED_AFTER = 3;
/** What paths with a tunnel, a VPN or PPPoE on them let through, bytes, less the tunnel's own headers: tried together
 *  when full packets don't pass. */
const USUAL_SIZES = [
  8950, 1442, 1430, 1412, 1400, 1390, 1370, 1350, 1320, 1300, 1280, 1250, 1200, 1100, 1000, 800, 576,
];
/** Anything below is a small probe. */
const MIN_SIZE = 576;
/** Times that the sizes are tried, while not even the least comes back. */
const SEARCHES = 3;
/** Clocks may differ by so much: beyond it, what nodes date can't be compared. */
export const CLOCK_MS = 30_000;

interface Outstanding {
  readonly at: number;
  readonly bytes: number;
}

/** What is known of the way to one peer and back. Pure: every method is given the monotonic time in milliseconds. */
export class Path {
  readonly #full: number;
  readonly #out = new Map<number, Outstanding>();
  #sequence = 0;
  /** Number of the last small probe that came back; 0 before the first. */
  #lastReturned = 0;
  /** Whether the last small probes came back, oldest first. */
  #small: boolean[] = [];
  #lostInRow = 0;
  #silentSince: number | undefined;
  #delay: number | undefined;
  #fullLostInRow = 0;
  #fullPassed: boolean | undefined;
  #most: number | undefined;
  #searches = 0;
  #heard: { readonly at: number; readonly clockMs: number } | undefined;

  /** `full`: length of the largest packet that the tunnel takes, bytes. */
  constructor(full: number) {
    this.#full = full;
  }

  get full(): number {
    return this.#full;
  }

  /** True while more probes are wanted to tell an accident from a trouble, and whether that is over. */
  get isDoubtful(): boolean {
    return this.#small.includes(false) && this.#lostInRow < 3 * SILENT_AFTER;
  }

  /** True while small packets pass, and it isn't known whether full ones do. */
  get wantsFull(): boolean {
    return this.#lostInRow === 0 && this.#small.length > 0 && this.#fullPassed === undefined;
  }

  /** True when nothing is to be done for it until its next turn. */
  get isIdle(): boolean {
    return this.#out.size === 0 && !this.isDoubtful && !this.wantsFull;
  }

  /** True when nothing was lost of late, and the peer's clock agrees with ours. */
  get isCalm(): boolean {
    return (
      !this.#small.includes(false) && this.#fullPassed !== false && Math.abs(this.#heard?.clockMs ?? 0) <= CLOCK_MS
    );
  }

  /** Sizes to be tried together, now that full packets are known not to pass; each time they are asked for is one
   *  try. */
  takeSizes(): readonly number[] {
    if (this.#fullPassed !== false || this.#most !== undefined || this.#searches === SEARCHES) return [];
    this.#searches += 1;
    return USUAL_SIZES.filter((size) => size < this.#full);
  }

  /** Notes that a probe is sent; gives its number. */
  sent(now: number, bytes: number): number {
    this.#sequence += 1;
    this.#out.set(this.#sequence, { at: now, bytes });
    return this.#sequence;
  }

  /** A probe has come back, after so long. */
  returned({ sequence, bytes }: ProbeWord, delayMs: number): void {
    if (!this.#out.delete(sequence)) return;
    if (bytes === this.#full) {
      this.#fullLostInRow = 0;
      this.#fullPassed = true;
      this.#most = undefined;
      this.#searches = 0;
    } else if (bytes >= MIN_SIZE) this.#most = Math.max(this.#most ?? 0, bytes);
    else {
      this.#forgetOutage(sequence);
      this.#lastReturned = sequence;
      this.#note(true);
      this.#lostInRow = 0;
      this.#silentSince = undefined;
      this.#delay = this.#delay === undefined ? delayMs : this.#delay + (delayMs - this.#delay) / 8;
    }
  }

  /** A probe of the peer itself has come. `clockMs`: its wall clock less ours. */
  heard(now: number, clockMs: number): void {
    this.#heard = { at: now, clockMs };
  }

  /** Counts as lost what should be back by now. To be called when all that came has been taken in. */
  expire(now: number): void {
    for (const [sequence, { at, bytes }] of this.#out) {
      if (now - at < LOST_MS) return;
      this.#out.delete(sequence);
      if (bytes === this.#full) this.#fullLost();
      else if (bytes < MIN_SIZE) this.#smallLost(at);
    }
  }

  report(now: number): Omit<PathSeen, "node" | "name" | "endpoint"> {
    const full = this.#fullReport();
    return {
      sent: this.#small.length,
      lost: this.#small.filter((came) => !came).length,
      ...(this.#delay !== undefined && { delayMs: this.#delay }),
      ...(this.#lostInRow >= SILENT_AFTER && { silentMs: now - (this.#silentSince ?? now) }),
      ...(this.#heard && { heardMs: now - this.#heard.at, clockMs: this.#heard.clockMs }),
      ...(full && { full }),
    };
  }

  #fullReport(): FullSeen | undefined {
    if (this.#fullPassed === undefined) return undefined;
    return {
      bytes: this.#full,
      passes: this.#fullPassed,
      ...(!this.#fullPassed && this.#most !== undefined && { most: this.#most }),
    };
  }

  /** What was lost while nothing passed at all, or before anything ever did, says nothing of now. That includes probes
   *  which aren't due yet: they would bring the outage back a second after its end. */
  #forgetOutage(returned: number): void {
    const skipped = [...this.#out].filter(([sequence]) => sequence > this.#lastReturned && sequence < returned);
    const inRow = this.#lostInRow + skipped.filter(([, { bytes }]) => bytes < MIN_SIZE).length;
    if (inRow < SILENT_AFTER && this.#lastReturned > 0) return;
    this.#small = [];
    for (const [sequence] of skipped) this.#out.delete(sequence);
  }

  #smallLost(at: number): void {
    this.#note(false);
    this.#lostInRow += 1;
    this.#silentSince ??= at;
  }

  /** Says nothing about size while small packets are lost as well. */
  #fullLost(): void {
    if (this.#lostInRow > 0) return;
    this.#fullLostInRow += 1;
    if (this.#fullLostInRow >= BLOCKED_AFTER) this.#fullPassed = false;
    else if (this.#fullPassed === true) this.#fullPassed = undefined;
  }

  #note(came: boolean): void {
    this.#small = [...this.#small, came].slice(-JUDGED);
  }
}

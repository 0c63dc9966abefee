import { LossEvidence } from "./loss-evidence.ts";
import type { MtuObservation, PathObservation } from "./observation.ts";
import type { ProbePayload } from "./payload.ts";

/** A probe counts as lost after this timeout. */
const PROBE_TIMEOUT_MS = 1000;
/** Number of recent small probes used to calculate loss. */
const LOSS_WINDOW = 40;
/** Number of consecutive losses that indicates an outage. */
const OUTAGE_THRESHOLD = 4;
/** Number of consecutive full-size losses that indicates an MTU problem, provided that small probes succeed. */
const MTU_LOSS_THRESHOLD = 3;
/** The threshold on a path that also loses small probes, where a few consecutive losses happen by chance. */
const LOSSY_MTU_LOSS_THRESHOLD = 12;
/**
 * Common MTUs of tunnel, VPN and PPPoE paths, minus the VXLAN overhead. If full-size packets are lost, the prober tries
 * all of these sizes at once.
 */
const COMMON_MTUS = [
  8950, 1442, 1430, 1412, 1400, 1390, 1370, 1350, 1320, 1300, 1280, 1250, 1200, 1100, 1000, 800, 576,
];
/** Probes below this size in bytes count as small. */
const MIN_SIZE = 576;
/** Maximum number of MTU searches if no size gets a reply. They resume once a probe of MIN_SIZE gets a reply. */
const MAX_SEARCHES = 3;
/** Maximum clock skew at which timestamps from different nodes remain comparable. */
export const MAX_CLOCK_SKEW_MS = 30_000;

interface PendingProbe {
  readonly at: number;
  readonly bytes: number;
}

/** Probe statistics for one peer. Performs no I/O; callers pass the monotonic time in milliseconds. */
export class Path {
  readonly #tunnelMtu: number;
  readonly #isUrgent: boolean;
  readonly #pending = new Map<number, PendingProbe>();
  #sequence = 0;
  /** Sequence number of the last small probe that got a reply, or 0 if none has. */
  #lastReturned = 0;
  /** Outcomes of recent small probes, oldest first. */
  #smallOutcomes: boolean[] = [];
  readonly #lossEvidence = new LossEvidence();
  #lostInRow = 0;
  #silentSince: number | undefined;
  /** True if a small probe was sent in the current round. */
  #isAwaited = false;
  #missedRounds = 0;
  #hasReplied = false;
  #delay: number | undefined;
  #fullLostInRow = 0;
  #fullPassed: boolean | undefined;
  #pathMtu: number | undefined;
  /** Consecutive lost probes of the size `#pathMtu`. */
  #narrowLostInRow = 0;
  /** True if `#pathMtu` has stopped working. It stays in effect until a search finds a smaller size. */
  #isPathMtuStale = false;
  #searches = 0;
  #lastPeerProbe: { readonly at: number; readonly clockMs: number } | undefined;

  /** `full` is the tunnel MTU in bytes. If `isUrgent` is set, the path requests extra probes until it has enough. */
  constructor(full: number, isUrgent = false) {
    this.#tunnelMtu = full;
    this.#isUrgent = isUrgent;
  }

  /** The sizes of a regular MTU check. A narrow path can widen, or narrow further. */
  get checkedSizes(): readonly number[] {
    const sizes = this.#pathMtu === undefined ? [this.#tunnelMtu] : [this.#tunnelMtu, this.#pathMtu];
    return this.#searches === MAX_SEARCHES ? [...sizes, MIN_SIZE] : sizes;
  }

  /** The number of consecutive rounds with probes but without any reply. Unlike a time, it ignores local stalls. */
  get missedRounds(): number {
    return this.#missedRounds;
  }

  get isAwaited(): boolean {
    return this.#isAwaited;
  }

  /** True if the last round with probes had a reply. */
  get isAnswering(): boolean {
    return this.#hasReplied && this.#missedRounds === 0;
  }

  /** True if a recent probe of any size is unanswered. */
  get hasLosses(): boolean {
    return this.#missedRounds > 0 || this.#smallOutcomes.includes(false) || this.#fullPassed === false;
  }

  /** True if extra probes are needed to confirm packet loss or recovery. */
  get needsExtraProbes(): boolean {
    const lacksSamples = this.#isUrgent && this.#smallOutcomes.length < LOSS_WINDOW;
    const isLossy = this.#missedRounds > 0 || this.#smallOutcomes.includes(false);
    return (lacksSamples || isLossy) && this.#lostInRow < 3 * OUTAGE_THRESHOLD;
  }

  /** True if small probes succeed and the result for large ones is uncertain. */
  get needsMtuProbe(): boolean {
    const isUncertain = this.#fullPassed === undefined || (this.#narrowLostInRow > 0 && !this.#isPathMtuStale);
    return this.#lostInRow === 0 && this.#smallOutcomes.length > 0 && isUncertain;
  }

  /** True if the path needs no work until its next scheduled probe. */
  get isIdle(): boolean {
    return this.#pending.size === 0 && !this.needsExtraProbes && !this.needsMtuProbe;
  }

  /** True if no recent probe was lost and the clock skew is acceptable. */
  get isHealthy(): boolean {
    return (
      !this.#smallOutcomes.includes(false) &&
      this.#fullPassed !== false &&
      Math.abs(this.#lastPeerProbe?.clockMs ?? 0) <= MAX_CLOCK_SKEW_MS
    );
  }

  /** Returns the sizes to probe after full-size packets have failed. Each call uses up one search attempt. */
  takeSizes(): readonly number[] {
    const isKnown = this.#pathMtu !== undefined && !this.#isPathMtuStale;
    if (this.#fullPassed !== false || isKnown || this.#searches === MAX_SEARCHES) return [];
    this.#searches += 1;
    return COMMON_MTUS.filter((size) => size < this.#tunnelMtu);
  }

  /** Records an outgoing probe and returns its sequence number. */
  sent(now: number, bytes: number): number {
    this.#sequence += 1;
    this.#isAwaited ||= bytes < MIN_SIZE;
    this.#pending.set(this.#sequence, { at: now, bytes });
    return this.#sequence;
  }

  /** Records a reply and its round-trip time. */
  returned({ sequence, bytes }: ProbePayload, delayMs: number): void {
    // A late reply counts as lost, but still shows that the peer is there.
    this.#hasReplied = true;
    this.#isAwaited = false;
    this.#missedRounds = 0;
    if (!this.#pending.delete(sequence)) return;
    if (bytes === this.#tunnelMtu) {
      this.#fullLostInRow = 0;
      this.#fullPassed = true;
      this.#setPathMtu(undefined);
    } else if (bytes === MIN_SIZE && this.#searches === MAX_SEARCHES) this.#searches = 0;
    else if (bytes >= MIN_SIZE) this.#setPathMtu(this.#isPathMtuStale ? bytes : Math.max(this.#pathMtu ?? 0, bytes));
    else {
      this.#forgetOutage(sequence);
      this.#lastReturned = Math.max(this.#lastReturned, sequence);
      this.#recordOutcome(true);
      this.#lostInRow = 0;
      this.#silentSince = undefined;
      this.#delay = this.#delay === undefined ? delayMs : this.#delay + (delayMs - this.#delay) / 8;
    }
  }

  /** Records a probe from the peer. `clockMs` is the peer's wall clock minus the local wall clock. */
  recordPeerProbe(now: number, clockMs: number): void {
    this.#lastPeerProbe = { at: now, clockMs };
  }

  /** Ends a round, and marks overdue probes as lost. Process all received replies before calling this method. */
  expire(now: number): void {
    if (this.#isAwaited) this.#missedRounds += 1;
    this.#isAwaited = false;
    for (const [sequence, { at, bytes }] of this.#pending) {
      if (now - at < PROBE_TIMEOUT_MS) return;
      this.#pending.delete(sequence);
      if (bytes === this.#tunnelMtu) this.#recordFullSizeLoss();
      else if (bytes === this.#pathMtu) this.#recordNarrowLoss();
      else if (bytes < MIN_SIZE) this.#recordSmallLoss(sequence, at);
    }
  }

  report(now: number): Omit<PathObservation, "node" | "name"> {
    const full = this.#buildMtuReport();
    const lost = this.#smallOutcomes.filter((replied) => !replied).length;
    return {
      sent: this.#smallOutcomes.length,
      lost,
      ...(lost > 0 && !this.#lossEvidence.isConclusive && { isLossSporadic: true }),
      ...(this.#delay !== undefined && { delayMs: this.#delay }),
      ...(this.#lostInRow >= OUTAGE_THRESHOLD && { silentMs: now - (this.#silentSince ?? now) }),
      ...(this.#lastPeerProbe && {
        lastProbeAgeMs: now - this.#lastPeerProbe.at,
        clockMs: this.#lastPeerProbe.clockMs,
      }),
      ...(full && { full }),
    };
  }

  #buildMtuReport(): MtuObservation | undefined {
    if (this.#fullPassed === undefined) return undefined;
    return {
      bytes: this.#tunnelMtu,
      passes: this.#fullPassed,
      ...(!this.#fullPassed && this.#pathMtu !== undefined && { pathMtu: this.#pathMtu }),
    };
  }

  /**
   * Removes the losses of an outage from the statistics when the outage ends or the first reply arrives. Earlier losses
   * stay, because a lossy path has short outages by chance. `returned` is the sequence number of the probe that got the
   * reply. Earlier probes that are still pending are discarded too, because their timeouts would report the outage
   * again a second after recovery.
   */
  #forgetOutage(returned: number): void {
    const skipped = [...this.#pending].filter(([sequence]) => sequence > this.#lastReturned && sequence < returned);
    const inRow = this.#lostInRow + skipped.filter(([, { bytes }]) => bytes < MIN_SIZE).length;
    if (inRow < OUTAGE_THRESHOLD && this.#lastReturned > 0) return;
    this.#smallOutcomes = this.#smallOutcomes.slice(0, Math.max(0, this.#smallOutcomes.length - this.#lostInRow));
    this.#lossEvidence.forgetOutage();
    for (const [sequence] of skipped) this.#pending.delete(sequence);
  }

  #recordSmallLoss(sequence: number, at: number): void {
    this.#recordOutcome(false);
    // The reply to a later probe shows that this loss is not part of an outage.
    if (sequence < this.#lastReturned) return;
    this.#lostInRow += 1;
    this.#silentSince ??= at;
  }

  /** A lost full-size probe indicates an MTU problem only if small probes succeed. */
  #recordFullSizeLoss(): void {
    if (this.#lostInRow > 0) return;
    this.#fullLostInRow += 1;
    if (this.#fullLostInRow >= this.#mtuLossThreshold) this.#fullPassed = false;
    else if (this.#fullPassed === true) this.#fullPassed = undefined;
  }

  #recordNarrowLoss(): void {
    if (this.#lostInRow > 0) return;
    this.#narrowLostInRow += 1;
    this.#isPathMtuStale ||= this.#narrowLostInRow >= this.#mtuLossThreshold;
  }

  #setPathMtu(bytes: number | undefined): void {
    this.#pathMtu = bytes;
    this.#isPathMtuStale = false;
    this.#narrowLostInRow = 0;
    this.#searches = 0;
  }

  get #mtuLossThreshold(): number {
    return this.#smallOutcomes.includes(false) ? LOSSY_MTU_LOSS_THRESHOLD : MTU_LOSS_THRESHOLD;
  }

  #recordOutcome(replied: boolean): void {
    this.#smallOutcomes = [...this.#smallOutcomes, replied].slice(-LOSS_WINDOW);
    this.#lossEvidence.record(replied);
  }
}

/** The round-trip loss of an ordinary internet path, and a loss that clients notice. */
const LOSS = { tolerated: 0.02, harmful: 0.07 } as const;
const LOSS_WEIGHT = Math.log(LOSS.harmful / LOSS.tolerated);
const REPLY_WEIGHT = Math.log((1 - LOSS.harmful) / (1 - LOSS.tolerated));
/** A path with the tolerated loss reaches this value once in millions of probes. */
const THRESHOLD = 11;
/** Limits how long past loss counts. */
const MAX_EVIDENCE = 16;

/**
 * Tells harmful loss from chance, which a short window cannot do: at the tolerated loss, a fifth of all windows of 40
 * probes show 5%. This is a cumulative sum (CUSUM) test of the two loss ratios.
 */
export class LossEvidence {
  #evidence = 0;
  #evidenceAtReply = 0;

  get isConclusive(): boolean {
    return this.#evidence >= THRESHOLD;
  }

  record(replied: boolean): void {
    this.#evidence = Math.min(MAX_EVIDENCE, Math.max(0, this.#evidence + (replied ? REPLY_WEIGHT : LOSS_WEIGHT)));
    if (replied) this.#evidenceAtReply = this.#evidence;
  }

  /** Discards the losses since the last reply. */
  forgetOutage(): void {
    this.#evidence = this.#evidenceAtReply;
  }
}

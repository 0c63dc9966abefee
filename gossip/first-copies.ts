import type { Position } from "./message.ts";
import type { Delta } from "./owner-log.ts";

/**
 * The number of housekeeping rounds, 20 to 30 s, for which logs are added and for which a stalled transfer is awaited.
 * Rounds, unlike time, do not count a pause of this process.
 */
const MAX_ROUNDS = 3;
/** A node compares no digests during a transfer, so a round with this many deltas does not end the adding of logs. */
const BUSY_ROUND_DELTAS = 32;

interface Target {
  readonly position: Position;
  /** The highest version received. A transfer that starts over makes no progress until it passes this version. */
  received: number;
}

/**
 * Tracks the logs that a joining node has heard of and has never held. Later owners and later writes do not extend the
 * load, so it ends even if the cluster never stops changing.
 */
export class FirstCopies {
  readonly #isMissing: (position: Position) => boolean;
  readonly #targets = new Map<string, Target>();
  /** Rounds since the first log was expected, except busy ones. */
  #rounds: number | undefined;
  #stalledRounds = 0;
  #roundDeltas = 0;

  constructor(isMissing: (position: Position) => boolean) {
    this.#isMissing = isMissing;
  }

  /** True while a log is incomplete, unless the transfer has stalled. */
  get isLoading(): boolean {
    if (this.#stalledRounds >= MAX_ROUNDS) return false;
    for (const [owner, { position }] of this.#targets) {
      if (this.#isMissing(position)) return true;
      this.#targets.delete(owner);
    }
    return false;
  }

  /** Records a peer's position in a log of which this node has nothing. */
  expect(position: Position): void {
    this.#rounds ??= 0;
    const known = this.#targets.get(position.owner)?.position.generation ?? 0;
    if (this.#rounds >= MAX_ROUNDS || position.generation <= known) return;
    this.#targets.set(position.owner, { position, received: 0 });
    this.#stalledRounds = 0;
  }

  onDelta({ owner, generation, to, latest }: Delta): void {
    const target = this.#targets.get(owner);
    if (target === undefined) return;
    if (generation > target.position.generation) this.expect({ owner, generation, version: latest, base: 0 });
    else if (target.received < Math.min(to, target.position.version)) {
      target.received = to;
      this.#roundDeltas += 1;
      this.#stalledRounds = 0;
    }
  }

  housekeeping(): void {
    if (this.#rounds === undefined) return;
    if (this.#roundDeltas < BUSY_ROUND_DELTAS) this.#rounds += 1;
    this.#roundDeltas = 0;
    this.#stalledRounds += 1;
    for (const [owner, { position }] of this.#targets) if (!this.#isMissing(position)) this.#targets.delete(owner);
  }
}

import type { FactChange, FactView } from "../facts/view.ts";
import type { Cancel, Clock } from "../lib/clock.ts";

/** Readers that take longer than this get a pause of some times as long, milliseconds. */
const SLOW_MS = 2;
const PAUSE_PER_WORK = 4;
const MAX_PAUSE_MS = 250;
/** More changes in one delta would keep the node from answering the others. */
const MAX_STAGED = 500;

/** Shows news at once while that is cheap, and in batches while it isn't. A node that joins hears a thousand owners one
 *  after the other, and a service with a backend on each would be built a thousand times. */
export class PacedView {
  readonly #view: FactView;
  readonly #clock: Clock;
  readonly #onShown: () => void;
  #staged = 0;
  #pausedUntil = 0;
  #timer: Cancel | undefined;

  constructor(view: FactView, clock: Clock, onShown: () => void) {
    this.#view = view;
    this.#clock = clock;
    this.#onShown = onShown;
  }

  take(changes: readonly FactChange[]): void {
    this.#view.stage(changes);
    this.#staged += changes.length;
    const pauseMs = this.#pausedUntil - this.#clock.monotonic();
    if (pauseMs <= 0 || this.#staged >= MAX_STAGED) this.flush();
    else this.#timer ??= this.#clock.schedule(pauseMs, () => this.flush());
  }

  /** Shows all that was taken. */
  flush(): void {
    this.#timer?.();
    this.#timer = undefined;
    if (this.#staged === 0) return;
    this.#staged = 0;
    const startedAt = this.#clock.monotonic();
    this.#view.apply([]);
    const now = this.#clock.monotonic();
    const workMs = now - startedAt;
    this.#pausedUntil = workMs < SLOW_MS ? now : now + Math.min(MAX_PAUSE_MS, PAUSE_PER_WORK * workMs);
    this.#onShown();
  }
}

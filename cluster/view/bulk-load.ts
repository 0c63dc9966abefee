import type { FactView, ViewDelta } from "../../facts/view.ts";
import type { Cancel, Clock } from "../../lib/clock.ts";

/** A load starts with this many changes within one window, and ends after a window with fewer. */
const MIN_CHANGES = 500;
const WINDOW_MS = 1000;

/** Detects that the view is receiving or losing facts in bulk. Has no timer except during a load. */
export class BulkLoad {
  readonly #clock: Clock;
  readonly #onEnd: (changes: number) => void;
  readonly #unsubscribe: Cancel;
  #windowStart = Number.NEGATIVE_INFINITY;
  #windowChanges = 0;
  #totalChanges = 0;
  #cancelCheck: Cancel | undefined;

  /** `onEnd` receives the number of entries that the load has added, changed or removed. */
  constructor(view: Pick<FactView, "subscribe">, clock: Clock, onEnd: (changes: number) => void = () => {}) {
    this.#clock = clock;
    this.#onEnd = onEnd;
    this.#unsubscribe = view.subscribe((delta) => this.record(countChanges(delta)));
  }

  get isActive(): boolean {
    return this.#cancelCheck !== undefined;
  }

  /** Counts changes. The view's deltas are counted automatically. */
  record(changes: number): void {
    const now = this.#clock.monotonic();
    if (!this.isActive && now - this.#windowStart >= WINDOW_MS) {
      this.#windowStart = now;
      this.#windowChanges = 0;
    }
    this.#windowChanges += changes;
    if (!this.isActive) this.#check();
  }

  stop(): void {
    this.#unsubscribe();
    this.#cancelCheck?.();
    this.#cancelCheck = undefined;
  }

  #check(): void {
    if (this.#windowChanges >= MIN_CHANGES) {
      this.#totalChanges += this.#windowChanges;
      this.#windowChanges = 0;
      this.#cancelCheck = this.#clock.schedule(WINDOW_MS, () => this.#check());
    } else if (this.isActive) {
      const changes = this.#totalChanges + this.#windowChanges;
      this.#cancelCheck = undefined;
      this.#totalChanges = 0;
      this.#windowChanges = 0;
      this.#onEnd(changes);
    }
  }
}

function countChanges({ workloads, vips, nodes }: ViewDelta): number {
  let count = 0;
  for (const { added, changed, removed } of [workloads, vips, nodes])
    count += added.length + changed.length + removed.length;
  return count;
}

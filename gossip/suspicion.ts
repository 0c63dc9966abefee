import type { GossipSettings } from "./settings.ts";

/**
 * The timer for a suspected member. Each independent confirmation shortens the timeout (Lifeguard section IV.B), so
 * real failures are detected quickly while a single report leaves time for refutation.
 */
export class Suspicion {
  /** Monotonic time at which this node learned of the suspicion. */
  readonly startedAt: number;
  readonly #needed: number;
  readonly #settings: GossipSettings;
  readonly #from = new Set<string>();
  #shift = 0;

  /** `others` is the number of present members besides this node and the suspected one. */
  constructor(now: number, by: string, others: number, settings: GossipSettings) {
    this.startedAt = now;
    this.#settings = settings;
    this.#needed = Math.min(settings.confirmations, others);
    this.#from.add(by);
  }

  /** Records a confirmation. Returns false if it is a duplicate or is no longer needed. */
  confirm(by: string): boolean {
    if (this.#from.has(by) || this.#from.size > this.#needed) return false;
    this.#from.add(by);
    return true;
  }

  /** Extends the deadline after this node stalled for `ms`. */
  postpone(ms: number): void {
    this.#shift += ms;
  }

  /** Returns the monotonic time at which the member is declared dead. */
  deadline(): number {
    const { suspicionMinMs: minMs, suspicionMaxMs: maxMs } = this.#settings;
    const confirmed = this.#from.size - 1;
    // If no other member can confirm, use the midpoint instead of the full timeout.
    const share = this.#needed === 0 ? 0.5 : Math.log(confirmed + 1) / Math.log(this.#needed + 1);
    return this.startedAt + this.#shift + Math.max(minMs, maxMs - share * (maxMs - minMs));
  }
}

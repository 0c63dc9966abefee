import type { GossipSettings } from "./settings.ts";

/**
 * The timer for a suspected member. Each independent confirmation shortens the timeout (Lifeguard section IV.B). Real
 * failures are therefore detected quickly, but a member that only one node suspects has time to refute the suspicion.
 */
export class Suspicion {
  /** Monotonic time at which this node learned of the suspicion. */
  readonly startedAt: number;
  readonly #requiredConfirmations: number;
  readonly #settings: GossipSettings;
  readonly #reporters = new Set<string>();
  #postponedMs = 0;

  /** `others` is the number of present members besides this node and the suspected one. */
  constructor(now: number, by: string, others: number, settings: GossipSettings) {
    this.startedAt = now;
    this.#settings = settings;
    this.#requiredConfirmations = Math.min(settings.confirmations, others);
    this.#reporters.add(by);
  }

  /** Records a confirmation. Returns false if it is a duplicate or is no longer needed. */
  confirm(by: string): boolean {
    if (this.#reporters.has(by) || this.#reporters.size > this.#requiredConfirmations) return false;
    this.#reporters.add(by);
    return true;
  }

  /** Extends the deadline after this node stalled for `ms`. */
  postpone(ms: number): void {
    this.#postponedMs += ms;
  }

  /** Returns the monotonic time at which the member is declared dead. */
  deadline(): number {
    const { suspicionMinMs: minMs, suspicionMaxMs: maxMs } = this.#settings;
    const confirmed = this.#reporters.size - 1;
    // If no other member can confirm, use the midpoint between the minimum and maximum timeouts.
    const share =
      this.#requiredConfirmations === 0 ? 0.5 : Math.log(confirmed + 1) / Math.log(this.#requiredConfirmations + 1);
    return this.startedAt + this.#postponedMs + Math.max(minMs, maxMs - share * (maxMs - minMs));
  }
}

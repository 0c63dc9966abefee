/** Ends the wait if the overlay keeps failing or the cluster keeps changing. */
export const MAX_OPENING_WAIT_MS = 30_000;

/**
 * Postpones the firewall check while the agent has yet to open the firewall for a new tunnel or network. Until then,
 * Docker's default policy would appear to drop traffic that is not sent yet.
 */
export class OpeningWait {
  #since: number | undefined;

  /** `now` is the monotonic time in milliseconds. */
  postpones(isOpening: boolean, now: number): boolean {
    this.#since = isOpening ? (this.#since ?? now) : undefined;
    return this.#since !== undefined && now - this.#since < MAX_OPENING_WAIT_MS;
  }
}

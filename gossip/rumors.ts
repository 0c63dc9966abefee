import type { Message } from "./message.ts";

interface Rumor {
  readonly key: string;
  readonly message: Message;
  readonly size: number;
  /** Number of transmissions so far. */
  sent: number;
}

/**
 * Queue limit, above which the oldest rumor is dropped. Anti-entropy still delivers the update, and is cheaper for
 * bursts of changes.
 */
const MAX_RUMORS = 256;

/**
 * The broadcast queue. Each rumor is sent a limited number of times, and rumors with the fewest transmissions go first
 * (SWIM section 4.1).
 */
export class Rumors {
  /** Rumors grouped by transmission count. */
  readonly #tiers: Set<Rumor>[] = [];
  readonly #byKey = new Map<string, Rumor>();

  get size(): number {
    return this.#byKey.size;
  }

  /** Adds a rumor, replacing any rumor with the same key. `size` is the encoded size in bytes. */
  add(key: string, message: Message, size: number): void {
    const [oldest] = this.#byKey.values();
    if (this.#byKey.size >= MAX_RUMORS && oldest !== undefined) this.#drop(oldest);
    const previous = this.#byKey.get(key);
    if (previous !== undefined) this.#drop(previous);
    const rumor = { key, message, size, sent: 0 };
    this.#byKey.set(key, rumor);
    this.#tier(0).add(rumor);
  }

  /** Drops all rumors except suspicions. Call once peers are known to be in sync. */
  settle(): void {
    for (const rumor of this.#byKey.values()) {
      if (rumor.message.type !== "member" || rumor.message.record.state !== "suspect") this.#drop(rumor);
    }
  }

  /** Returns true if any rumor has not been sent yet. */
  hasFresh(): boolean {
    return this.minSendCount() === 0;
  }

  /** Returns the lowest transmission count, or -1 if the queue is empty. */
  minSendCount(): number {
    return this.#tiers.findIndex(({ size }) => size > 0);
  }

  /**
   * Appends up to `availableBytes` bytes of rumors to `messages` and returns the remaining space. A rumor leaves the
   * queue after `limit` transmissions.
   */
  take(availableBytes: number, limit: number, messages: Message[]): number {
    let left = availableBytes;
    const taken: Rumor[] = [];
    for (const tier of this.#tiers) {
      for (const rumor of tier) {
        if (rumor.size > left) continue;
        left -= rumor.size;
        messages.push(rumor.message);
        taken.push(rumor);
      }
      if (left < 8) break;
    }
    for (const rumor of taken) this.#noteSent(rumor, limit);
    return left;
  }

  #noteSent(rumor: Rumor, limit: number): void {
    this.#tier(rumor.sent).delete(rumor);
    rumor.sent += 1;
    if (rumor.sent < limit) this.#tier(rumor.sent).add(rumor);
    else this.#byKey.delete(rumor.key);
  }

  #drop(rumor: Rumor): void {
    this.#tier(rumor.sent).delete(rumor);
    this.#byKey.delete(rumor.key);
  }

  #tier(sent: number): Set<Rumor> {
    let tier = this.#tiers[sent];
    if (tier === undefined) {
      tier = new Set();
      this.#tiers[sent] = tier;
    }
    return tier;
  }
}

/** Returns how many times each node must send a rumor to reach about 99.99% of members at 1% packet loss. */
export function timesToSend(members: number): number {
  return Math.ceil(1.2 * Math.log(members + 1)) + 1;
}

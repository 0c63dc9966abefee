import type { Cancel, Clock } from "../clock.ts";
import { type ConnectionLimits, LISTENER_LIMITS, type ListenerName } from "./limits.ts";
import { getListenerStats, type ListenerStats } from "./stats.ts";

/** An admitted connection's share of the limits. */
export interface ConnectionSlot {
  /**
   * Ends the handshake and restarts the idle timeout. Call it only for a complete, valid message, so that a client
   * cannot extend a deadline by trickling bytes.
   */
  touch(): void;
  /** Exempts the connection from deadlines and eviction during `work`, which must have its own time limit. */
  hold<T>(work: T | Promise<T>): Promise<T>;
  /** Frees the slot after the connection has closed. Idempotent. */
  release(): void;
}

interface Entry {
  readonly client: string;
  readonly close: () => void;
  deadline: number;
  isEstablished: boolean;
  holds: number;
  cancelTimer?: Cancel;
}

/** Enforces the deadlines, per-client quota and total connection limit of one listening socket. */
export class ConnectionLimiter {
  readonly #limits: ConnectionLimits;
  readonly #clock: Clock;
  readonly #stats: ListenerStats;
  readonly #clients = new Map<string, Set<Entry>>();
  #total = 0;

  constructor(listener: ListenerName, clock: Clock, stats = getListenerStats(listener)) {
    this.#limits = LISTENER_LIMITS[listener];
    this.#clock = clock;
    this.#stats = stats;
  }

  /**
   * Admits a connection, evicting an idle connection if a limit is reached. If no connection is idle, calls `close` and
   * returns undefined. `close` must not wait for the client.
   */
  admit(client: string, close: () => void): ConnectionSlot | undefined {
    if (!this.#makeRoom(client)) {
      close();
      return undefined;
    }
    const { handshakeMs, idleMs } = this.#limits;
    const entry = { client, close, deadline: this.#clock.monotonic() + handshakeMs, isEstablished: false, holds: 0 };
    this.#clients.set(client, (this.#clients.get(client) ?? new Set<Entry>()).add(entry));
    this.#total += 1;
    this.#stats.open += 1;
    this.#enforceDeadline(entry);
    const touch = (): void => {
      entry.isEstablished = true;
      entry.deadline = this.#clock.monotonic() + idleMs;
    };
    return {
      touch,
      async hold(work) {
        entry.holds += 1;
        try {
          return await work;
        } finally {
          entry.holds -= 1;
          touch();
        }
      },
      release: () => this.#release(entry),
    };
  }

  /** Closes all connections and cancels their timers. */
  closeAll(): void {
    for (const entries of this.#clients.values()) for (const entry of entries) this.#close(entry);
  }

  #makeRoom(client: string): boolean {
    const own = this.#clients.get(client);
    const isAtQuota = own !== undefined && own.size >= this.#limits.perClient;
    if (!isAtQuota && this.#total < this.#limits.total) return true;
    const evicted = selectEntryToEvict(isAtQuota ? [own] : this.#clients.values());
    this.#stats.dropped[isAtQuota ? "client_quota" : "total_limit"] += 1;
    // Closing an idle connection that has already been served is routine on a busy listener, so it does not count as a
    // rejection.
    if (!evicted?.isEstablished) this.#stats.recordRejection(evicted?.client ?? client, this.#clock.monotonic());
    if (evicted !== undefined) this.#close(evicted);
    return evicted !== undefined;
  }

  /** The timer is rescheduled only when it fires, which keeps `touch` cheap. */
  #enforceDeadline(entry: Entry): void {
    const remainingMs = entry.holds > 0 ? this.#limits.idleMs : entry.deadline - this.#clock.monotonic();
    if (remainingMs > 0) {
      entry.cancelTimer = this.#clock.schedule(Math.ceil(remainingMs), () => this.#enforceDeadline(entry));
      return;
    }
    if (!entry.isEstablished) this.#stats.dropped.handshake_timeout += 1;
    this.#close(entry);
  }

  #close(entry: Entry): void {
    this.#release(entry);
    entry.close();
  }

  #release(entry: Entry): void {
    const entries = this.#clients.get(entry.client);
    if (!entries?.delete(entry)) return;
    if (entries.size === 0) this.#clients.delete(entry.client);
    entry.cancelTimer?.();
    this.#total -= 1;
    this.#stats.open -= 1;
  }
}

/** Among the clients with the most connections, selects the idle connection that is closest to its deadline. */
function selectEntryToEvict(clients: Iterable<ReadonlySet<Entry>>): Entry | undefined {
  let evicted: Entry | undefined;
  let maxSize = 0;
  for (const entries of clients) {
    if (entries.size < maxSize) continue;
    for (const entry of entries) {
      const isBetter = evicted === undefined || entries.size > maxSize || entry.deadline < evicted.deadline;
      if (entry.holds > 0 || !isBetter) continue;
      evicted = entry;
      maxSize = entries.size;
    }
  }
  return evicted;
}

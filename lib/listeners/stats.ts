import type { ListenerName } from "./limits.ts";

export type DropReason = "client_quota" | "total_limit" | "handshake_timeout";

/** A series of rejections counts as an overload once it reaches SUSTAINED_COUNT and has lasted for SUSTAINED_MS. */
const SUSTAINED_COUNT = 10;
const SUSTAINED_MS = 10_000;
/** A series of rejections ends after this time without a rejection. */
const QUIET_MS = 30_000;

export interface ListenerReport {
  readonly listener: ListenerName;
  readonly open: number;
  readonly dropped: Readonly<Record<DropReason, number>>;
  /** Set during sustained rejections. `client` is the most recently rejected client. */
  readonly overload?: { readonly client: string };
}

/** The counters of one listener. All times are monotonic. */
export class ListenerStats {
  open = 0;
  readonly dropped: Record<DropReason, number> = { client_quota: 0, total_limit: 0, handshake_timeout: 0 };
  readonly #listener: ListenerName;
  #series = { firstAt: 0, lastAt: Number.NEGATIVE_INFINITY, rejections: 0, client: "" };

  constructor(listener: ListenerName) {
    this.#listener = listener;
  }

  /** Records that a limit closed a connection before the client was served. */
  recordRejection(client: string, now: number): void {
    const { firstAt, rejections } =
      now - this.#series.lastAt < QUIET_MS ? this.#series : { firstAt: now, rejections: 0 };
    this.#series = { firstAt, lastAt: now, rejections: rejections + 1, client };
  }

  report(now: number): ListenerReport {
    const { firstAt, lastAt, rejections, client } = this.#series;
    const isSustained = rejections >= SUSTAINED_COUNT && lastAt - firstAt >= SUSTAINED_MS && now - lastAt < QUIET_MS;
    return {
      listener: this.#listener,
      open: this.open,
      dropped: { ...this.dropped },
      ...(isSustained && { overload: { client } }),
    };
  }
}

/**
 * Counters belong to the process, so that they cover all addresses of a listener and survive a restart of the listener.
 */
const processStats = new Map<ListenerName, ListenerStats>();

export function getListenerStats(listener: ListenerName): ListenerStats {
  return processStats.getOrInsertComputed(listener, () => new ListenerStats(listener));
}

/** Returns a report for each listener that this process has opened. */
export function reportListeners(now: number): ListenerReport[] {
  return [...processStats.values()].map((stats) => stats.report(now));
}

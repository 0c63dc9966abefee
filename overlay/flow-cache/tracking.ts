import { CONNTRACK_STATUS, type ConntrackEntry, TCP_FLAG, type TcpState } from "../../kernel/conntrack/entry.ts";
import { type Tuple, tupleKey } from "../../kernel/conntrack/linux.ts";
import {
  type ConntrackEntries,
  expireAfter,
  relaxConnection,
  restoreConnection,
  STALE_FLAGS,
} from "../../kernel/packet-path/conntrack/entries.ts";
import { equalIp } from "../../lib/address.ts";
import type { Cancel, Clock } from "../../lib/clock.ts";
import { startTimer } from "../../lib/scheduling/controller.ts";
import { runSliced } from "../../lib/scheduling/time-slice.ts";
import { type Connection, MAX_CONNECTIONS } from "./kernel/model.ts";
import type { RejectionReason } from "./report.ts";
import type { WatchFile } from "./watch-file.ts";

// Conntrack sees about one packet per second of a cached connection, so its copy of the TCP window becomes stale. The
// liberal flag makes it accept packets outside that window, but it then never updates the window or the state that
// depends on it. This file undoes the consequences, for single entries and without any host-wide setting.

const SPECIAL_STATUS = CONNTRACK_STATUS.sequenceAdjustment | CONNTRACK_STATUS.fixedTimeout | CONNTRACK_STATUS.flowtable;
const MAX_CHECK_INTERVAL_S = 30;
const SYSCTL_CACHE_MS = 2000;
/** Allows for the rounding of a timeout to seconds. */
const TIMEOUT_ERROR_S = 2;

type TimeoutName = TcpState | "unacknowledged" | "max_retrans";

/** A connection whose conntrack entry has been prepared for the cache. */
export interface Tracked extends Connection {
  /** The time at which the timeout was restored, until a packet has given the entry its full timeout. */
  restoredAt: number | undefined;
}

export interface TrackingOptions {
  readonly entries: ConntrackEntries;
  readonly sysctl: (path: string) => string | undefined;
  readonly file: Pick<WatchFile, "load" | "save">;
  readonly clock: Clock;
  readonly onError: (error: unknown) => void;
}

/** Returns the reason why the packets of this entry must all pass through the kernel, if there is one. */
export function findObstacle({ original, reply, status, hasHelper, tcp }: ConntrackEntry): RejectionReason | undefined {
  if (hasHelper || (status & SPECIAL_STATUS) !== 0) return "special";
  // IPVS translates without NAT. It has its own connection states and byte counters.
  const isSameServer = equalIp(original.destination, reply.source) && original.destinationPort === reply.sourcePort;
  if (!isSameServer && (status & CONNTRACK_STATUS.destinationNat) === 0) return "special";
  if ((status & CONNTRACK_STATUS.seenReply) === 0) return "unreplied";
  return tcp === undefined || tcp.state === "established" ? undefined : "closing";
}

/** Keeps the conntrack entries of cached and released connections correct. */
export class Tracking {
  readonly #options: TrackingOptions;
  /**
   * Released connections whose next packet may shorten the timeout again. If the last packet that conntrack accepted
   * had a zero window or was a retransmission, that state is frozen too, and netlink cannot clear it.
   */
  readonly #watched = new Map<string, Tracked>();
  readonly #timeouts = new Map<TimeoutName, number>();
  #timeoutsReadAt = Number.NEGATIVE_INFINITY;
  #cancelTimer: Cancel | undefined;
  #checking: Promise<void> | undefined;
  #isSaved = true;

  constructor(options: TrackingOptions) {
    this.#options = options;
  }

  /** Checks at this interval restore a shortened timeout before it ends. */
  get checkIntervalMs(): number {
    const shortest = Math.min(this.#timeout("unacknowledged"), this.#timeout("max_retrans"));
    return 1000 * Math.max(1, Math.min(MAX_CHECK_INTERVAL_S, Math.floor(shortest / 3)));
  }

  find(tuple: Tuple): ConntrackEntry | undefined {
    return this.#options.entries.get(tuple);
  }

  /** Prepares an entry that has just been read. Returns undefined if it has ended since. */
  prepare({ original, reply, tcp }: ConntrackEntry): Tracked | undefined {
    if (tcp !== undefined && !relaxConnection(this.#options.entries, original)) return undefined;
    const key = tupleKey(original);
    const restoredAt = this.#watched.get(key)?.restoredAt;
    this.#unwatch(key);
    return { original, reply, restoredAt };
  }

  /** Clears the stale flags and restores a shortened timeout. Returns the reason if the connection is over. */
  maintain(tracked: Tracked): "changed" | "closed" | undefined {
    const entry = this.#findSame(tracked);
    if (entry === undefined) return "changed";
    if (entry.tcp === undefined) return findObstacle(entry) === undefined ? undefined : "changed";
    if (entry.tcp.state !== "established") return "closed";
    const { entries, clock } = this.#options;
    const established = this.#timeout("established");
    const isShortened = (["unacknowledged", "max_retrans"] as const).some(
      (name) => entry.timeoutSeconds <= this.#timeout(name) && this.#timeout(name) < established,
    );
    const now = clock.monotonic();
    const untouched = established - (now - (tracked.restoredAt ?? now)) / 1000;
    if (isShortened) tracked.restoredAt = now;
    else if (entry.timeoutSeconds > untouched + TIMEOUT_ERROR_S) tracked.restoredAt = undefined;
    if (!isShortened && entry.tcp.flags.every((flags) => (flags & STALE_FLAGS) === 0)) return undefined;
    const timeoutSeconds = isShortened ? established : undefined;
    restoreConnection(entries, tracked.original, timeoutSeconds);
    return isShortened ? this.#undoIfClosed(tracked) : undefined;
  }

  /** Hands back a connection that is still open. */
  release(tracked: Tracked): void {
    if (this.maintain(tracked) !== undefined || tracked.restoredAt === undefined) return;
    if (this.#watched.size >= MAX_CONNECTIONS) return;
    const { original, reply, restoredAt } = tracked;
    this.#watched.set(tupleKey(original), { original, reply, restoredAt });
    this.#isSaved = false;
    this.#cancelTimer ??= startTimer(this.#options.clock, "released-connections", this.checkIntervalMs, () => {
      this.#checking ??= this.#checkWatched();
    });
  }

  /** Hands back an open connection of the agent's previous run, which may have just restored its timeout. */
  adopt({ original, reply }: Connection): void {
    this.release({ original, reply, restoredAt: this.#options.clock.monotonic() });
  }

  /** Continues the checks of the agent's previous run. */
  *resume(): Generator<void> {
    for (const connection of this.#options.file.load()) {
      this.#isSaved = false;
      this.adopt(connection);
      yield;
    }
    yield* this.#save();
  }

  /**
   * Hands back a connection after a SYN, FIN or RST. The state stays as it is, so that the next packet restores the
   * timeout if the endpoints have ignored an RST.
   */
  releaseEnded(tracked: Connection, isUnseenReset: boolean): void {
    const entry = this.#findSame(tracked);
    if (entry?.tcp === undefined || (entry.tcp.state !== "established" && !isUnseenReset)) return;
    // A short timeout is not restored here, because conntrack sets one for an RST that it cannot confirm.
    const limit = this.#timeout("close");
    const timeoutSeconds = isUnseenReset && entry.timeoutSeconds > limit ? limit : undefined;
    restoreConnection(this.#options.entries, tracked.original, timeoutSeconds);
  }

  async stop(): Promise<void> {
    this.#stopTimer();
    await this.#checking;
    await runSliced(this.#save(), this.#options.clock).catch(this.#options.onError);
    this.#options.entries.close();
  }

  /**
   * A newer connection with the same tuples starts without the liberal flag. The entry's ID would not help: it can
   * repeat, and it changes if conntrack picks up the same connection again after a flush.
   */
  #findSame({ original, reply }: Connection): ConntrackEntry | undefined {
    const entry = this.find(original);
    if (entry === undefined) return undefined;
    const isLiberal = entry.tcp?.flags.every((flags) => (flags & TCP_FLAG.liberal) !== 0) ?? true;
    return isLiberal && Bun.deepEquals(entry.reply, reply) ? entry : undefined;
  }

  /** The connection can close between the read and the update, and must not keep the long timeout then. */
  #undoIfClosed({ original }: Tracked): "closed" | undefined {
    const entry = this.find(original);
    if (entry?.tcp === undefined || entry.tcp.state === "established") return undefined;
    const timeoutSeconds = this.#timeout(entry.tcp.state);
    if (entry.timeoutSeconds > timeoutSeconds) expireAfter(this.#options.entries, original, timeoutSeconds);
    return "closed";
  }

  async #checkWatched(): Promise<void> {
    await runSliced(this.#maintainWatched(), this.#options.clock).catch(this.#options.onError);
    this.#checking = undefined;
    if (this.#watched.size === 0) this.#stopTimer();
  }

  *#maintainWatched(): Generator<void> {
    for (const [key, tracked] of this.#watched) {
      if (this.maintain(tracked) !== undefined || tracked.restoredAt === undefined) this.#unwatch(key);
      yield;
    }
    yield* this.#save();
  }

  #unwatch(key: string): void {
    if (this.#watched.delete(key)) this.#isSaved = false;
  }

  *#save(): Generator<void> {
    if (this.#isSaved) return;
    this.#isSaved = true;
    yield* this.#options.file.save([...this.#watched.values()]);
  }

  #stopTimer(): void {
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
  }

  #timeout(name: TimeoutName): number {
    const now = this.#options.clock.monotonic();
    if (now - this.#timeoutsReadAt >= SYSCTL_CACHE_MS) {
      this.#timeouts.clear();
      this.#timeoutsReadAt = now;
    }
    return this.#timeouts.getOrInsertComputed(name, () => {
      const path = `net/netfilter/nf_conntrack_tcp_timeout_${name}`;
      const seconds = Number(this.#options.sysctl(path));
      if (!Number.isInteger(seconds)) throw new Error(`cannot read the sysctl ${path}`);
      return seconds;
    });
  }
}

import type { ConntrackEntry } from "../../kernel/conntrack/entry.ts";
import { type Tuple, tupleKey } from "../../kernel/conntrack/linux.ts";
import type { Clock } from "../../lib/clock.ts";
import { hasErrno } from "../../lib/error.ts";
import type { Datapath } from "./kernel/datapath.ts";
import { type Connection, type EndReason, type FlowEntry, MAX_CONNECTIONS } from "./kernel/model.ts";
import type { FlowCacheTotals, RejectionReason, ReleaseReason } from "./report.ts";
import { findObstacle, type Tracked, type Tracking } from "./tracking.ts";

/** A connection is released after this time without a cached packet. */
export const IDLE_MS = 10_000;
export const SWEEP_INTERVAL_MS = 2000;

const RELEASE_REASON: Readonly<Record<EndReason, ReleaseReason>> = {
  closing: "closed",
  reset: "reset",
  translation: "changed",
};

export interface ConnectionsOptions {
  readonly tracking: Tracking;
  readonly clock: Clock;
  readonly totals: FlowCacheTotals;
  /** Receives the new bytes of each connection whose client is a container on this node. */
  readonly countBytes: (connection: Connection, sentBytes: number, receivedBytes: number) => void;
}

interface Cached extends Tracked {
  readonly id: number;
  readonly isClientLocal: boolean;
  /** The packets and the bytes that have been counted, each for the original and the reply direction. */
  readonly counted: [number, number, number, number];
  activeAt: number;
  checkAt: number;
}

type ConnectionMaps = Pick<Datapath, "insert" | "delete" | "entries">;

/** The connections that can have leases. */
export class Connections {
  readonly #datapath: ConnectionMaps;
  readonly #options: ConnectionsOptions;
  readonly #byId = new Map<number, Cached>();
  /** Has both tuples of each connection. */
  readonly #byTuple = new Map<string, Cached>();
  #lastId = 0;
  #sweepAt = 0;

  constructor(datapath: ConnectionMaps, options: ConnectionsOptions) {
    this.#datapath = datapath;
    this.#options = options;
  }

  get size(): number {
    return this.#byId.size;
  }

  /** Adds the connection whose packets arrive with this tuple. */
  admit(tuple: Tuple, isSenderLocal: boolean): void {
    if (this.#byTuple.has(tupleKey(tuple))) return;
    const rejection = this.#tryAdmit(tuple, isSenderLocal);
    const { totals } = this.#options;
    if (rejection === undefined) totals.admissions++;
    else increment(totals.rejections, rejection);
  }

  end(id: number, reason: EndReason): void {
    const cached = this.#byId.get(id);
    if (cached !== undefined) this.#release(cached, RELEASE_REASON[reason]);
  }

  /** If a sweep is due, counts the traffic, and releases the connections that have ended or are idle. */
  *sweep(): Generator<void> {
    const now = this.#options.clock.monotonic();
    if (this.size === 0 || now < this.#sweepAt) return;
    this.#sweepAt = now + SWEEP_INTERVAL_MS;
    for (const entry of this.#datapath.entries()) {
      const cached = this.#byId.get(entry.id);
      if (cached !== undefined) this.#count(cached, entry);
      if (entry.ended !== undefined) this.end(entry.id, entry.ended);
      yield;
    }
    for (const cached of this.#byId.values()) {
      const reason = this.#check(cached, now);
      if (reason !== undefined) this.#release(cached, reason);
      yield;
    }
  }

  *releaseAll(): Generator<void> {
    for (const cached of this.#byId.values()) {
      this.#release(cached, "stopped");
      yield;
    }
  }

  #tryAdmit(tuple: Tuple, isSenderLocal: boolean): RejectionReason | undefined {
    if (this.#byId.size >= MAX_CONNECTIONS) return "full";
    const entry = this.#options.tracking.find(tuple);
    if (entry === undefined) return "untracked";
    return findObstacle(entry) ?? this.#insert(entry, isSenderLocal === (tupleKey(entry.original) === tupleKey(tuple)));
  }

  #insert(entry: ConntrackEntry, isClientLocal: boolean): RejectionReason | undefined {
    const { tracking, clock } = this.#options;
    const keys = [tupleKey(entry.original), tupleKey(entry.reply)];
    for (const key of keys) {
      const replaced = this.#byTuple.get(key);
      if (replaced !== undefined) this.#release(replaced, "changed");
    }
    const tracked = tracking.prepare(entry);
    if (tracked === undefined) return "untracked";
    this.#lastId = (this.#lastId % 0xff_ff_ff_ff) + 1;
    const id = this.#lastId;
    try {
      this.#datapath.insert(id, tracked);
    } catch (error) {
      if (hasErrno(error, "E2BIG") || hasErrno(error, "ENOMEM")) return "full";
      throw error;
    }
    // The first check is due at once: it limits the damage if the agent is killed and never returns.
    const now = clock.monotonic();
    const cached: Cached = { ...tracked, id, isClientLocal, counted: [0, 0, 0, 0], activeAt: now, checkAt: now };
    this.#byId.set(id, cached);
    for (const key of keys) this.#byTuple.set(key, cached);
    return undefined;
  }

  #check(cached: Cached, now: number): ReleaseReason | undefined {
    if (now - cached.activeAt >= IDLE_MS) return "idle";
    if (now < cached.checkAt) return undefined;
    const { tracking } = this.#options;
    cached.checkAt = now + tracking.checkIntervalMs;
    return tracking.maintain(cached);
  }

  #count(cached: Cached, { isReply, packets, bytes }: FlowEntry): void {
    const { totals, clock, countBytes } = this.#options;
    const [packetsAt, bytesAt] = isReply ? ([1, 3] as const) : ([0, 2] as const);
    const [newPackets, newBytes] = [packets - cached.counted[packetsAt], bytes - cached.counted[bytesAt]];
    if (newPackets <= 0 && newBytes <= 0) return;
    cached.counted[packetsAt] = packets;
    cached.counted[bytesAt] = bytes;
    cached.activeAt = clock.monotonic();
    totals.packets += newPackets;
    totals.bytes += newBytes;
    if (cached.isClientLocal) countBytes(cached, isReply ? 0 : newBytes, isReply ? newBytes : 0);
  }

  #release(cached: Cached, requested: ReleaseReason): void {
    const { tracking, totals } = this.#options;
    const entries = this.#datapath.delete(cached);
    this.#byId.delete(cached.id);
    for (const tuple of [cached.original, cached.reply]) this.#byTuple.delete(tupleKey(tuple));
    for (const entry of entries) this.#count(cached, entry);
    // The connection may have ended since the event or the sweep that led here.
    const end = (["reset", "closing"] as const).find((reason) => entries.some(({ ended }) => ended === reason));
    increment(totals.releases, end === undefined ? requested : RELEASE_REASON[end]);
    if (end === undefined) tracking.release(cached);
    else tracking.releaseEnded(cached, end === "reset");
  }
}

function increment<Key>(counts: Map<Key, number>, key: Key): void {
  counts.set(key, (counts.get(key) ?? 0) + 1);
}

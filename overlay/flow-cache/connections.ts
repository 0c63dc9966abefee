import type { ConntrackEntry } from "../../kernel/conntrack/entry.ts";
import { invertTuple, tupleKey } from "../../kernel/conntrack/linux.ts";
import { equalIp } from "../../lib/address.ts";
import type { Clock } from "../../lib/clock.ts";
import { hasErrno } from "../../lib/error.ts";
import {
  type Connection,
  type Datapath,
  type EndReason,
  type FlowEntry,
  type FlowEvent,
  MAX_CONNECTIONS,
} from "./kernel/datapath.ts";
import type { Links } from "./links.ts";
import type { Paths } from "./paths.ts";
import type { FlowCacheTotals, RejectionReason, ReleaseReason } from "./report.ts";
import { findObstacle, type Tracked, type Tracking } from "./tracking.ts";

/** A connection is released after this time without a cached packet. */
export const IDLE_MS = 10_000;
/** The programs stop caching this long after the last sweep, so a dead or hung agent leaves no flow behind. */
export const DEADLINE_MS = 6000;

const RELEASE_REASON: Readonly<Record<EndReason, ReleaseReason>> = {
  closing: "closed",
  reset: "reset",
  translation: "changed",
};

export type Candidate = Extract<FlowEvent, { kind: "candidate" }>;

export interface ConnectionsOptions {
  readonly tracking: Tracking;
  readonly paths: Paths;
  readonly clock: Clock;
  readonly totals: FlowCacheTotals;
  /** Receives the new bytes of each connection whose client is a container on this node. */
  readonly countBytes: (connection: Connection, sentBytes: number, receivedBytes: number) => void;
}

interface Path {
  readonly container: number;
  readonly uplink: number;
}

interface Cached extends Tracked, Path {
  readonly id: number;
  readonly isClientLocal: boolean;
  /** The packets and the bytes that have been counted, each for the original and the reply direction. */
  readonly counted: [number, number, number, number];
  activeAt: number;
  checkAt: number;
}

/** The cached connections. Each step is complete in itself, so that admissions can run between those of a sweep. */
export class Connections {
  readonly #datapath: Datapath;
  readonly #options: ConnectionsOptions;
  readonly #links: Links;
  readonly #byId = new Map<number, Cached>();
  /** Has both tuples of each connection. */
  readonly #byTuple = new Map<string, Cached>();
  #lastId = 0;

  constructor(datapath: Datapath, links: Links, options: ConnectionsOptions) {
    this.#datapath = datapath;
    this.#options = options;
    this.#links = links;
  }

  get size(): number {
    return this.#byId.size;
  }

  /** Returns true if the connection was added. */
  admit(candidate: Candidate): boolean {
    const known = this.#byTuple.get(tupleKey(invertTuple(candidate.tuple)));
    if (known !== undefined && this.#keep(known, candidate)) return false;
    const rejection = this.#tryAdmit(candidate);
    const { totals } = this.#options;
    if (rejection === undefined) totals.admissions++;
    else increment(totals.rejections, rejection);
    return rejection === undefined;
  }

  end(id: number, reason: EndReason): void {
    const cached = this.#byId.get(id);
    if (cached !== undefined) this.#release(cached, RELEASE_REASON[reason]);
  }

  /** Counts the traffic, and releases the connections that have ended, are idle or use a `broken` link. */
  *sweep(broken: ReadonlySet<number>): Generator<void> {
    for (const entry of this.#datapath.entries()) {
      const cached = this.#byId.get(entry.id);
      if (cached !== undefined) this.#count(cached, entry);
      if (entry.ended !== undefined) this.end(entry.id, entry.ended);
      yield;
    }
    const now = this.#options.clock.monotonic();
    for (const cached of this.#byId.values()) {
      const reason = broken.has(cached.container) || broken.has(cached.uplink) ? "link" : this.#check(cached, now);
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

  /**
   * Handles the report of a connection that has an entry but still takes the kernel's path, for example because a
   * rule marks its packets. Releasing it as idle would only lead to another admission.
   */
  #keep(cached: Cached, candidate: Candidate): boolean {
    const path = this.#findPath(cached, candidate);
    const isSamePath = path?.container === cached.container && path.uplink === cached.uplink;
    if (isSamePath) cached.activeAt = this.#options.clock.monotonic();
    else this.#release(cached, "link");
    return isSamePath;
  }

  #tryAdmit(candidate: Candidate): RejectionReason | undefined {
    if (this.#byId.size >= MAX_CONNECTIONS) return "full";
    const entry = this.#options.tracking.find(invertTuple(candidate.tuple));
    if (entry === undefined) return "untracked";
    const obstacle = findObstacle(entry);
    if (obstacle !== undefined) return obstacle;
    const path = this.#findPath(entry, candidate);
    if (path === undefined) return "path";
    if (!this.#links.attach(path.container, "container") || !this.#links.attach(path.uplink, "uplink")) return "link";
    return this.#insert(entry, path, isFromClient(entry, candidate));
  }

  #findPath(connection: Connection, candidate: Candidate): Path | undefined {
    const { paths } = this.#options;
    const { source } = isFromClient(connection, candidate) ? connection.original : connection.reply;
    const container = paths.findContainer(candidate.from, source);
    const uplink = container === undefined ? undefined : paths.findUplink(candidate.tuple.destination);
    return container === undefined || uplink === undefined ? undefined : { container, uplink };
  }

  #insert(entry: ConntrackEntry, path: Path, isClientLocal: boolean): RejectionReason | undefined {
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
      if (this.#byId.size === 0) this.#datapath.renew(DEADLINE_MS);
      this.#datapath.insert(id, tracked);
    } catch (error) {
      if (hasErrno(error, "E2BIG") || hasErrno(error, "ENOMEM")) return "full";
      throw error;
    }
    // The first check is due at once: it limits the damage if the agent is killed and never returns.
    const now = clock.monotonic();
    const cached: Cached = {
      ...tracked,
      ...path,
      id,
      isClientLocal,
      counted: [0, 0, 0, 0],
      activeAt: now,
      checkAt: now,
    };
    this.#byId.set(id, cached);
    for (const key of keys) this.#byTuple.set(key, cached);
    for (const link of [path.container, path.uplink]) this.#links.count(link, 1);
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
    const isSent = cached.isClientLocal !== isReply;
    totals.traffic[isSent ? "sentPackets" : "receivedPackets"] += newPackets;
    totals.traffic[isSent ? "sentBytes" : "receivedBytes"] += newBytes;
    if (cached.isClientLocal) countBytes(cached, isReply ? 0 : newBytes, isReply ? newBytes : 0);
  }

  #release(cached: Cached, requested: ReleaseReason): void {
    const { tracking, totals } = this.#options;
    const entries = this.#datapath.delete(cached);
    this.#byId.delete(cached.id);
    for (const tuple of [cached.original, cached.reply]) this.#byTuple.delete(tupleKey(tuple));
    for (const link of [cached.container, cached.uplink]) this.#links.count(link, -1);
    for (const entry of entries) this.#count(cached, entry);
    // The connection may have ended since the event or the sweep that led here.
    const end = (["reset", "closing"] as const).find((reason) => entries.some(({ ended }) => ended === reason));
    increment(totals.releases, end === undefined ? requested : RELEASE_REASON[end]);
    if (end === undefined) tracking.release(cached);
    else tracking.releaseEnded(cached, end === "reset");
  }
}

/** Returns true if the reported packets travel in the connection's original direction. */
function isFromClient({ reply }: Connection, { tuple }: Candidate): boolean {
  return equalIp(reply.source, tuple.destination) && reply.sourcePort === tuple.destinationPort;
}

function increment<Key>(counts: Map<Key, number>, key: Key): void {
  counts.set(key, (counts.get(key) ?? 0) + 1);
}

import { sizeOfMessage } from "./codec.ts";
import { FirstCopies } from "./first-copies.ts";
import { type MemberRecord, supersedes } from "./member.ts";
import type { Members } from "./members.ts";
import type { Coverage, DigestEntry, Message, Position, Via } from "./message.ts";
import { BUCKETS, type Names } from "./names.ts";
import type { Delta } from "./owner-log.ts";
import type { ApplyResult, Replica } from "./replica.ts";
import type { GossipSettings } from "./settings.ts";
import type { Root, Summary } from "./summary.ts";

export interface ReconcilerOptions {
  readonly self: string;
  readonly names: Names;
  readonly members: Members;
  readonly replica: Replica;
  readonly summary: Summary;
  readonly settings: GossipSettings;
  readonly now: () => number;
  readonly send: (via: Via, to: string, message: Message) => void;
  readonly learn: (record: MemberRecord, absentSeconds: number) => void;
  /**
   * Called if a peer holds newer facts under this node's name. A previous run of this node must have written those
   * facts.
   */
  readonly onPreviousRun: (generation: number) => void;
}

/** A log range that a peer has and this node is missing. */
interface MissingRange {
  readonly local: Position;
  readonly remote: Position;
}

interface SentRequest {
  readonly via: Via;
  readonly peer: string;
  /** Monotonic time. */
  readonly sentAt: number;
  readonly wants: Position[];
}

interface PendingRequest {
  readonly remote: Position;
  /** The last request for this log. Undefined while the log waits for its turn. */
  request: SentRequest | undefined;
  /** True if the update was announced by a rumor, which this node must forward. */
  readonly wasAnnounced: boolean;
}

/** A digest with more names than this is sent over a stream. */
const DATAGRAM_NAMES = 96;
/** A response that needs more datagrams than this is sent over a stream. */
const MAX_RESPONSE_DATAGRAMS = 4;
/** Maximum log positions per request. Requests over UDP have the lower limit MAX_DATAGRAM_POSITIONS. */
const MAX_POSITIONS = 512;
const MAX_DATAGRAM_POSITIONS = 64;
/** A full response holds only a few logs, so the request that continues it lists fewer positions. */
const MAX_CONTINUED_POSITIONS = 32;
/** Minimum wait before repeating a request. */
const RETRY_MS = 300;
/** An unanswered request is abandoned after this time. */
const REQUEST_EXPIRY_MS = 60_000;
/** A node that is missing more than `owners` logs fetches from a single peer, until that peer times out. */
const BACKLOG = { owners: 128, timeoutMs: 2000 } as const;
/** Bytes reserved for the packet header. */
const HEADER_BYTES = 350;

/**
 * Anti-entropy between two nodes, at a cost proportional to their difference. Each ping carries a root hash. On a
 * mismatch, the nodes compare bucket hashes, and then the log positions in the differing buckets. Each node then
 * requests its missing entries. The requester controls the rate, so buffers cannot overflow. A log is part of
 * one request at a time, so concurrent responses do not repeat each other.
 */
export class Reconciler {
  readonly #options: ReconcilerOptions;
  /** Missing log ranges by owner. */
  readonly #pendingRequests = new Map<string, PendingRequest>();
  #startedAt = Number.NEGATIVE_INFINITY;
  /** The last stream request, until its response ends. */
  #source: SentRequest | undefined;
  /** The request that each stream is answering. An `end` message does not name it, so its deltas identify it. */
  readonly #answered = new Map<string, SentRequest>();
  readonly #firstCopies = new FirstCopies((position) => this.#missingRange(position) !== undefined);
  /** When a response last ended because it had reached the size limit. */
  #truncatedAt = Number.NEGATIVE_INFINITY;

  constructor(options: ReconcilerOptions) {
    this.#options = options;
  }

  /** See {@link FirstCopies.isLoading}. */
  get isLoading(): boolean {
    return this.#firstCopies.isLoading;
  }

  /** Starts a comparison when the peer's root differs. */
  compare(peer: string, root: Root): void {
    const { now, send, settings, summary } = this.#options;
    if (summary.isEqual(root) || now() - this.#startedAt < settings.reconcileGapMs || this.isCatchingUp()) return;
    this.#startedAt = now();
    send("datagram", peer, { type: "buckets", hashes: summary.buckets.slice() });
  }

  /** Sends a full digest over a stream and requests the peer's newer entries. Used to join the cluster. */
  exchangeAll(peer: string): void {
    const all = Array.from({ length: BUCKETS }, (_, bucket) => bucket);
    this.#sendBuckets("stream", peer, all);
  }

  onBuckets(via: Via, peer: string, hashes: Uint32Array): void {
    const { names, summary } = this.#options;
    const differing = summary.differing(hashes);
    if (differing.length === 0 || this.isCatchingUp()) return;
    const count = differing.reduce((sum, bucket) => sum + names.inBucket(bucket).length, 0);
    this.#sendBuckets(count > DATAGRAM_NAMES ? "stream" : via, peer, differing);
  }

  onDigest(via: Via, peer: string, cover: readonly Coverage[], entries: readonly DigestEntry[], reply: boolean): void {
    const { learn, members, names } = this.#options;
    const newerIndexes: number[] = [];
    const missingRanges: MissingRange[] = [];
    const mentioned = new Set<number>();
    for (const entry of entries) {
      const { record } = entry;
      learn(record, entry.absentSeconds);
      const index = names.find(record.name);
      const known = members.get(record.name);
      if (index === undefined || known === undefined) continue;
      mentioned.add(index);
      const missingRange = this.#missingRange({
        owner: record.name,
        generation: entry.generation,
        version: entry.version,
        base: 0,
      });
      if (missingRange !== undefined) missingRanges.push(missingRange);
      if (this.#hasMore(known, entry)) newerIndexes.push(index);
    }
    if (reply) this.#sendNewerEntries(via, peer, [...newerIndexes, ...this.#findUnlistedMembers(cover, mentioned)]);
    this.#request(via, peer, missingRanges, false);
  }

  /** Fetches an update that was too large to push or that follows a gap. */
  onAnnouncement(via: Via, peer: string, announcement: Position, wasAnnounced: boolean): void {
    const missingRange = this.#missingRange(announcement);
    if (missingRange !== undefined) this.#request(via, peer, [missingRange], wasAnnounced);
  }

  /** Handles a delta that the replica has processed, and fetches the entries that the delta reveals as missing. */
  onDelta(via: Via, peer: string, delta: Delta, outcome: ApplyResult): void {
    const { owner, generation, latest: version } = delta;
    const request = this.#pendingRequests.get(owner)?.request;
    if (via === "stream" && request !== undefined && outcome !== "old") this.#answered.set(peer, request);
    // A refused log would fill every further response.
    if (outcome === "refused") this.#pendingRequests.delete(owner);
    if (outcome === "applied" || outcome === "staged") this.#firstCopies.onDelta(delta);
    if (outcome === "gap" || outcome === "staged")
      this.onAnnouncement(via, peer, { owner, generation, version, base: 0 }, outcome === "staged");
  }

  /**
   * Records the arrival of an owner's facts. In the result, `wasRequested` is true if this node requested them, and
   * `announcement` is a position to announce to peers.
   */
  onApplied(owner: string): { readonly wasRequested: boolean; readonly announcement: Position | undefined } {
    const pending = this.#pendingRequests.get(owner);
    if (pending === undefined) return { wasRequested: false, announcement: undefined };
    if (this.#missingRange(pending.remote) !== undefined) return { wasRequested: true, announcement: undefined };
    this.#pendingRequests.delete(owner);
    return { wasRequested: true, announcement: pending.wasAnnounced ? pending.remote : undefined };
  }

  onRequest(via: Via, peer: string, wants: readonly Position[]): void {
    const { settings, send } = this.#options;
    const availableBytes = settings.datagramBytes - HEADER_BYTES;
    if (via === "datagram") {
      const answer = this.#buildResponse(wants, availableBytes * MAX_RESPONSE_DATAGRAMS, availableBytes);
      if (answer !== undefined) {
        for (const delta of answer.deltas) send("datagram", peer, { type: "delta", delta });
        return;
      }
    }
    const answer = this.#buildResponse(wants, settings.frameBytes, Number.POSITIVE_INFINITY);
    if (answer === undefined) return;
    for (const delta of answer.deltas) send("stream", peer, { type: "delta", delta });
    send("stream", peer, { type: "end", more: answer.more });
  }

  /** Requests the rest of a truncated response, and any positions that did not fit in the last request. */
  onEnd(via: Via, peer: string, more: boolean): void {
    const answered = this.#answered.get(peer);
    this.#answered.delete(peer);
    if (this.#source?.peer === peer && (answered ?? this.#source) === this.#source) this.#source = undefined;
    if (more) this.#truncatedAt = this.#options.now();
    if (more && answered !== undefined) this.#requeue(answered);
    const rest: Position[] = [];
    for (const [owner, { remote, request }] of this.#pendingRequests) {
      if (rest.length === (more ? MAX_CONTINUED_POSITIONS : MAX_POSITIONS)) break;
      if (request !== undefined) continue;
      const missingRange = this.#missingRange(remote);
      if (missingRange === undefined) this.#pendingRequests.delete(owner);
      else rest.push(missingRange.local);
    }
    this.#sendRequests(via, peer, rest);
  }

  /** Makes the logs that a truncated response has left incomplete available for the next request. */
  #requeue(request: SentRequest): void {
    for (const { owner } of request.wants) {
      const pending = this.#pendingRequests.get(owner);
      if (pending?.request === request) pending.request = undefined;
    }
  }

  /** Drops fulfilled and expired requests. */
  housekeeping(): void {
    // Most of a large backlog has not been requested yet, and must wait for its turn.
    const expiryMs = this.hasBacklog() ? Number.POSITIVE_INFINITY : REQUEST_EXPIRY_MS;
    for (const [owner, { remote, request }] of this.#pendingRequests) {
      if (this.#missingRange(remote) === undefined || this.#ageOf(request) > expiryMs)
        this.#pendingRequests.delete(owner);
    }
    for (const [peer, request] of this.#answered)
      if (this.#ageOf(request) > REQUEST_EXPIRY_MS) this.#answered.delete(peer);
    this.#firstCopies.housekeeping();
  }

  /** Returns true while a backlog is arriving. Unlike {@link isCatchingUp}, this includes one owner's large log. */
  hasBacklog(): boolean {
    if (this.#pendingRequests.size === 0) return false;
    return this.isCatchingUp() || this.#options.now() - this.#truncatedAt < BACKLOG.timeoutMs;
  }

  /** Returns true while one peer is sending a large backlog. Querying other peers would only fetch duplicates. */
  isCatchingUp(): boolean {
    return this.#pendingRequests.size > BACKLOG.owners && this.#ageOf(this.#source) < BACKLOG.timeoutMs;
  }

  #ageOf(request: SentRequest | undefined): number {
    return request === undefined ? Number.POSITIVE_INFINITY : this.#options.now() - request.sentAt;
  }

  /** Returns the range that this node is missing up to a peer's position, if any. */
  #missingRange(remote: Position): MissingRange | undefined {
    const { members, replica, self, onPreviousRun } = this.#options;
    if (!members.mayOwnFacts(remote.owner)) return undefined;
    const local = replica.position(remote.owner);
    // An empty new generation matters only if it removes facts from the previous generation.
    if (remote.version === 0 && local.version === 0) return undefined;
    const isSame = remote.generation === local.generation;
    const isLater = isSame ? remote.version > local.version : remote.generation > local.generation;
    if (!isLater) return undefined;
    if (remote.owner !== self) return { local, remote };
    onPreviousRun(remote.generation);
    return undefined;
  }

  #hasMore(known: MemberRecord, entry: DigestEntry): boolean {
    if (supersedes(known, entry.record)) return true;
    const local = this.#options.replica.held(known.name);
    if (local.version === 0 && entry.version === 0) return false;
    return local.generation === entry.generation ? local.version > entry.version : local.generation > entry.generation;
  }

  /** Returns the locally known members that fall within the digest's coverage but are missing from it. */
  #findUnlistedMembers(cover: readonly Coverage[], mentioned: ReadonlySet<number>): number[] {
    const { members, names } = this.#options;
    return cover.flatMap(({ bucket, part, parts }) =>
      names
        .inBucket(bucket)
        .filter((index) => names.partOf(index, parts) === part && !mentioned.has(index))
        .filter((index) => members.at(index) !== undefined),
    );
  }

  #request(via: Via, peer: string, missingRanges: readonly MissingRange[], wasAnnounced: boolean): void {
    // Within a backlog, a response waits behind others, and a repeated request would only add to the queue.
    const streamRetryMs = this.hasBacklog() ? BACKLOG.timeoutMs : RETRY_MS;
    const due: Position[] = [];
    for (const { local, remote } of missingRanges) {
      const request = this.#pendingRequests.get(remote.owner)?.request;
      if (this.#ageOf(request) < (request?.via === "stream" ? streamRetryMs : RETRY_MS)) continue;
      if (local.generation === 0) this.#firstCopies.expect(remote);
      this.#pendingRequests.set(remote.owner, { remote, request: undefined, wasAnnounced });
      due.push(local);
    }
    // A digest can arrive in hundreds of datagrams, each of which would start its own transfer.
    const isBulk = due.length > MAX_DATAGRAM_POSITIONS || this.#pendingRequests.size > BACKLOG.owners;
    this.#sendRequests(isBulk ? "stream" : via, peer, due);
  }

  #sendRequests(via: Via, peer: string, wants: readonly Position[]): void {
    const { now, send, settings } = this.#options;
    if (wants.length === 0 || this.isCatchingUp()) return;
    const availableBytes = via === "datagram" ? settings.datagramBytes - HEADER_BYTES : settings.frameBytes;
    const createRequest = (): SentRequest => ({ via, peer, sentAt: now(), wants: [] });
    let request = createRequest();
    let size = 0;
    for (const want of wants.slice(0, MAX_POSITIONS)) {
      const length = want.owner.length + 30;
      if (size > 0 && size + length > availableBytes) {
        send(via, peer, { type: "request", wants: request.wants });
        request = createRequest();
        size = 0;
      }
      const pending = this.#pendingRequests.get(want.owner);
      if (pending !== undefined) pending.request = request;
      request.wants.push(want);
      size += length;
    }
    send(via, peer, { type: "request", wants: request.wants });
    if (via === "stream") this.#source = request;
  }

  /**
   * Builds deltas of up to `maxTotalBytes`. If `maxDeltaBytes` is finite, a partial response is not allowed, and the
   * result is undefined if either limit is exceeded.
   */
  #buildResponse(
    wants: readonly Position[],
    maxTotalBytes: number,
    maxDeltaBytes: number,
  ): { deltas: Delta[]; more: boolean } | undefined {
    const { replica } = this.#options;
    const deltas: Delta[] = [];
    let left = maxTotalBytes;
    let more = false;
    for (const want of wants) {
      const delta = replica.delta(want, Math.min(left, maxDeltaBytes));
      if (delta === undefined) continue;
      const size = sizeOfMessage({ type: "delta", delta });
      const isTruncated = delta.to < delta.latest || (size > left && deltas.length > 0);
      if (maxDeltaBytes < Number.POSITIVE_INFINITY && (size > maxDeltaBytes || isTruncated)) return undefined;
      more ||= isTruncated;
      if (size > left && deltas.length > 0) break;
      deltas.push(delta);
      left -= size;
    }
    return { deltas, more };
  }

  #buildDigestEntry(index: number): DigestEntry | undefined {
    const { members, names, now, replica } = this.#options;
    const record = members.at(index);
    if (record === undefined) return undefined;
    const { generation, version } = replica.held(names.nameOf(index));
    const since = members.absentSince(record.name);
    const absentSeconds = since === undefined ? 0 : Math.max(0, Math.floor((now() - since) / 1000));
    return { record, absentSeconds, generation, version };
  }

  #sendNewerEntries(via: Via, peer: string, indexes: readonly number[]): void {
    const batch = this.#createDigestBatch(via, peer, false);
    for (const index of indexes) {
      const entry = this.#buildDigestEntry(index);
      if (entry !== undefined) batch.add([], [entry]);
    }
    batch.flush();
  }

  /** Sends a digest of the buckets. A bucket that is too large for one packet is split by name hash. */
  #sendBuckets(via: Via, peer: string, buckets: readonly number[]): void {
    const { names } = this.#options;
    const batch = this.#createDigestBatch(via, peer, true);
    for (const bucket of buckets) {
      const indexes = names.inBucket(bucket);
      const parts = Math.max(1, Math.ceil(indexes.length / (via === "datagram" ? 8 : 256)));
      for (let part = 0; part < parts; part++) {
        const inPart = indexes.filter((index) => names.partOf(index, parts) === part);
        const entries = inPart.flatMap((index) => this.#buildDigestEntry(index) ?? []);
        batch.add([{ bucket, part, parts }], entries);
      }
    }
    batch.flush();
  }

  /** Batches digest entries into messages that fit in a packet. */
  #createDigestBatch(via: Via, peer: string, reply: boolean) {
    const { send, settings } = this.#options;
    const availableBytes = (via === "datagram" ? settings.datagramBytes : settings.frameBytes) - HEADER_BYTES;
    let cover: Coverage[] = [];
    let entries: DigestEntry[] = [];
    let size = 0;
    const flush = (): void => {
      if (cover.length + entries.length > 0) send(via, peer, { type: "digest", cover, entries, reply });
      cover = [];
      entries = [];
      size = 0;
    };
    const add = (coverage: readonly Coverage[], piece: readonly DigestEntry[]): void => {
      const length = piece.reduce((sum, { record }) => sum + record.name.length + record.address.length + 42, 8);
      if (size > 0 && size + length > availableBytes) flush();
      cover.push(...coverage);
      entries.push(...piece);
      size += length;
    };
    return { add, flush };
  }
}

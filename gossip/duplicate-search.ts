import type { Clock } from "../lib/clock.ts";
import { hashText } from "../lib/text/hash.ts";
import { type MemberRecord, memberRecord } from "./member.ts";
import type { Message, Outgoing, Packet, Via } from "./message.ts";
import { BUCKETS } from "./names.ts";

export interface DuplicateSearchOptions {
  /** The name that this node intends to use. */
  readonly name: string;
  /** This node's advertised address. */
  readonly address: string;
  /** The last known address for the name. */
  readonly lastAddress: string | undefined;
  /** Addresses of the members to query. */
  readonly peers: readonly string[];
  readonly clock: Pick<Clock, "monotonic">;
  /** Called once with the duplicate's address, or with undefined if none was found. */
  readonly onEnd: (address: string | undefined) => void;
}

/** Timeout for the first response from any peer. */
const FIRST_RESPONSE_TIMEOUT_MS = 1000;
/**
 * Additional wait after the first response. The wait is short, because a peer sends the member record together with its
 * ack.
 */
const EXTRA_WAIT_MS = 150;
/** Timeout for a response from a possible duplicate. */
const DUPLICATE_TIMEOUT_MS = 1500;
const RETRY_MS = 250;
const MAX_PEERS = 16;
/**
 * Number of parts into which a query splits the name's hash bucket. The number is large, so that a response rarely
 * includes other names.
 */
const PARTS = 65_536;

/**
 * Detects a cloned machine at startup by searching for a running node with this node's name. It queries peers for the
 * name's address, then pings that address. Its packets use generation 0, which never supersedes a real record, so the
 * original node is unaffected.
 */
export class DuplicateSearch {
  /** The peers that have responded, by name. */
  readonly responders = new Map<string, MemberRecord>();
  readonly #options: DuplicateSearchOptions;
  readonly #self: MemberRecord;
  /** Addresses of possible duplicates. */
  readonly #candidates = new Set<string>();
  #queryAt: number;
  #endsAt: number;
  #isOver = false;

  constructor(options: DuplicateSearchOptions) {
    const { name, address, lastAddress, peers, clock } = options;
    this.#options = { ...options, peers: peers.filter((peer) => peer !== address).slice(0, MAX_PEERS) };
    this.#self = memberRecord(name, address, 0, 0, "alive");
    this.#queryAt = clock.monotonic();
    this.#endsAt = this.#queryAt + FIRST_RESPONSE_TIMEOUT_MS;
    if (lastAddress !== undefined && lastAddress !== address) this.#addCandidate(lastAddress);
  }

  nextWake(): number {
    return this.#isOver ? Number.POSITIVE_INFINITY : Math.min(this.#queryAt, this.#endsAt);
  }

  tick(): Outgoing[] {
    const now = this.#options.clock.monotonic();
    if (now >= this.#endsAt) this.#end(undefined);
    if (this.#isOver || now < this.#queryAt) return [];
    this.#queryAt = now + RETRY_MS;
    const { name, peers } = this.#options;
    const bucket = hashText(name) % BUCKETS;
    const part = Math.floor(hashText(name) / BUCKETS) % PARTS;
    const query: Message = { type: "digest", cover: [{ bucket, part, parts: PARTS }], entries: [], reply: true };
    return [
      ...peers.map((peer) => this.#buildPacket(peer, [query, buildPing("")])),
      ...[...this.#candidates].map((suspect) => this.#buildPacket(suspect, [buildPing(name)])),
    ];
  }

  receive(_via: Via, _from: string, { sender, messages }: Packet): Outgoing[] {
    if (this.#isOver || sender.address === this.#self.address) return [];
    if (sender.name === this.#self.name) this.#end(sender.address);
    else this.responders.set(sender.name, sender);
    for (const message of messages) {
      if (message.type === "member") this.#learn(message.record);
      if (message.type === "digest") for (const { record } of message.entries) this.#learn(record);
    }
    if (this.#candidates.size === 0)
      this.#endsAt = Math.min(this.#endsAt, this.#options.clock.monotonic() + EXTRA_WAIT_MS);
    return this.tick();
  }

  leave(): Outgoing[] {
    return [];
  }

  #learn(record: MemberRecord): void {
    if (record.name !== this.#self.name || record.generation === 0) return;
    // Ignore the reported state: the node may be partitioned from this peer, or may have restarted since.
    if (record.address !== this.#self.address) this.#addCandidate(record.address);
  }

  #addCandidate(address: string): void {
    if (this.#candidates.has(address)) return;
    this.#candidates.add(address);
    const now = this.#options.clock.monotonic();
    this.#queryAt = now;
    this.#endsAt = now + DUPLICATE_TIMEOUT_MS;
  }

  #end(address: string | undefined): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#options.onEnd(address);
  }

  #buildPacket(to: string, messages: readonly Message[]): Outgoing {
    return { via: "datagram", to, packet: { sender: this.#self, messages }, size: 0 };
  }
}

function buildPing(target: string): Message {
  return { type: "ping", sequence: 1, target, root: { a: 0, b: 0 } };
}

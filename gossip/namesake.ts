import type { Clock } from "../lib/clock.ts";
import { COMMON_VERSION, NEWEST_VERSION } from "./codec.ts";
import { hashText } from "./hash.ts";
import { type MemberRecord, memberRecord } from "./member.ts";
import type { Message, Outgoing, Packet, Via } from "./message.ts";
import { BUCKETS } from "./names.ts";

export interface NamesakeOptions {
  /** The name that this node would take. */
  readonly name: string;
  /** Where the others reach this node. */
  readonly address: string;
  /** Where a node of that name was, as far as is known here. */
  readonly former: string | undefined;
  /** Members of the cluster that may know it. */
  readonly peers: readonly string[];
  readonly clock: Pick<Clock, "monotonic">;
  /** Called once, with the address of the other node; undefined when there is none. */
  readonly onEnd: (address: string | undefined) => void;
}

/** Wait for any answer of a peer, milliseconds. */
const PEER_MS = 1000;
/** Wait for the rest of an answer, milliseconds: what a peer knows of the name comes with its first sign of life. */
const REST_MS = 150;
/** Wait for the node that is said to have the name, milliseconds. */
const NAMESAKE_MS = 1500;
const AGAIN_MS = 250;
const MAX_PEERS = 16;
/** Parts of a bucket of names, so that a peer's answer is of hardly any other name. */
const PARTS = 65_536;

/** Finds out, before this node takes its name, whether another one has it and runs: then this machine is a copy of that
 *  one. It asks peers where the name is, and whoever is there whether it is so called. It calls itself by the name with
 *  generation 0, which no member believes that knows better, so the other node isn't disturbed. All in messages that
 *  every release understands. */
export class NamesakeSearch {
  readonly #options: NamesakeOptions;
  readonly #self: MemberRecord;
  /** Whom to ask whether it has the name. */
  readonly #suspects = new Set<string>();
  #askAt: number;
  #endsAt: number;
  #isOver = false;

  constructor(options: NamesakeOptions) {
    const { name, address, former, peers, clock } = options;
    this.#options = { ...options, peers: peers.filter((peer) => peer !== address).slice(0, MAX_PEERS) };
    this.#self = memberRecord(name, address, 0, 0, "alive");
    this.#askAt = clock.monotonic();
    this.#endsAt = this.#askAt + PEER_MS;
    if (former !== undefined && former !== address) this.#suspect(former);
  }

  nextWake(): number {
    return this.#isOver ? Number.POSITIVE_INFINITY : Math.min(this.#askAt, this.#endsAt);
  }

  tick(): Outgoing[] {
    const now = this.#options.clock.monotonic();
    if (now >= this.#endsAt) this.#end(undefined);
    if (this.#isOver || now < this.#askAt) return [];
    this.#askAt = now + AGAIN_MS;
    const { name, peers } = this.#options;
    const bucket = hashText(name) % BUCKETS;
    const part = Math.floor(hashText(name) / BUCKETS) % PARTS;
    const question: Message = { type: "digest", cover: [{ bucket, part, parts: PARTS }], entries: [], reply: true };
    return [
      ...peers.map((peer) => this.#packet(peer, [question, ping("")])),
      ...[...this.#suspects].map((suspect) => this.#packet(suspect, [ping(name)])),
    ];
  }

  receive(_via: Via, _from: string, { sender, messages }: Packet): Outgoing[] {
    if (this.#isOver || sender.address === this.#self.address) return [];
    if (sender.name === this.#self.name) this.#end(sender.address);
    for (const message of messages) {
      if (message.type === "member") this.#learn(message.record);
      if (message.type === "digest") for (const { record } of message.entries) this.#learn(record);
    }
    if (this.#suspects.size === 0) this.#endsAt = Math.min(this.#endsAt, this.#options.clock.monotonic() + REST_MS);
    return this.tick();
  }

  leave(): Outgoing[] {
    return [];
  }

  #learn(record: MemberRecord): void {
    if (record.name !== this.#self.name || record.generation === 0) return;
    // Whatever state it is said to be in: it may be cut off from those who say so, or have come back since.
    if (record.address !== this.#self.address) this.#suspect(record.address);
  }

  #suspect(address: string): void {
    if (this.#suspects.has(address)) return;
    this.#suspects.add(address);
    const now = this.#options.clock.monotonic();
    this.#askAt = now;
    this.#endsAt = now + NAMESAKE_MS;
  }

  #end(address: string | undefined): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#options.onEnd(address);
  }

  #packet(to: string, messages: readonly Message[]): Outgoing {
    const packet = { sender: this.#self, messages, reads: NEWEST_VERSION };
    return { via: "datagram", to, packet, size: 0, version: COMMON_VERSION };
  }
}

function ping(target: string): Message {
  return { type: "ping", sequence: 1, target, root: { a: 0, b: 0 } };
}

import type { Clock } from "../lib/clock.ts";
import { checkAddress, checkName, sizeOfEmpty, sizeOfMessage } from "./codec.ts";
import { Detector } from "./detector.ts";
import type { GossipEvent } from "./events.ts";
import { isPresent, type MemberRecord, memberRecord } from "./member.ts";
import { Members } from "./members.ts";
import { type MemberStatus, Membership, type MembershipOptions } from "./membership.ts";
import type { Message, Outgoing, Packet, Position, Via } from "./message.ts";
import { Names } from "./names.ts";
import type { Delta } from "./owner-log.ts";
import { Reconciler } from "./reconcile.ts";
import { Replica, type ReplicaOptions, type ValueChange } from "./replica.ts";
import { Rumors, timesToSend } from "./rumors.ts";
import { Seeds } from "./seeds.ts";
import { DEFAULT_SETTINGS, type GossipSettings } from "./settings.ts";
import type { NodeState } from "./state.ts";
import { type Root, Summary } from "./summary.ts";
import type { AddressTranslation } from "./translation.ts";

export interface NodeOptions extends Pick<MembershipOptions, "isInUse"> {
  /** Name of the node, unique in the cluster: 1 to 253 letters, digits, `.`, `_`, `-`, `@`, `:`. */
  readonly name: string;
  /** Advertised address, such as `10.0.0.1:62501`. */
  readonly address: string;
  /** Addresses to contact when joining. This node's own address is ignored. */
  readonly seeds: readonly string[];
  /** Returns the last known address of each node by name, so that partitions heal even after `forgetAfterMs`. */
  readonly contacts?: (() => ReadonlyMap<string, string>) | undefined;
  readonly clock: Pick<Clock, "now" | "monotonic" | "rest">;
  /** Returns a number in [0, 1). */
  readonly random: () => number;
  readonly emit: (event: GossipEvent) => void;
  readonly decoded?: ReplicaOptions["decoded"];
  readonly translation?: Pick<AddressTranslation, "isMasqueraded"> | undefined;
  readonly settings?: GossipSettings;
  /** Shared between the nodes of a simulation. */
  readonly names?: Names;
  /** State saved by the previous run. */
  readonly state?: NodeState;
}

/** A step that runs this late indicates that the process stalled. */
const STALL_MS = 400;
const HOUSEKEEPING_MS = 10_000;
/**
 * Minimum reconnection attempts per round across all present members. Without this minimum, a small group would be slow
 * to find one live node among many dead nodes.
 */
const MIN_RECONNECTS = 16;
/** Maximum datagrams pushed for one write. A larger write is announced, and peers fetch it. */
const MAX_PUSHED_DATAGRAMS = 6;
/** Rumors are dropped after this many consecutive peers have matching content. */
const MATCHES_TO_DROP_RUMORS = 3;
/** While unsent rumors remain, the datagram limit per round is multiplied by this factor. */
const ROUND_DATAGRAMS = 4;

/**
 * The gossip protocol as a deterministic state machine. It performs no I/O: time and randomness are injected, and each
 * step returns the packets to send. Call {@link tick} at {@link nextWake} and {@link receive} for each packet.
 */
export class GossipNode {
  readonly #options: NodeOptions;
  readonly #settings: GossipSettings;
  readonly #summary = new Summary();
  readonly #rumors = new Rumors();
  readonly #members: Members;
  readonly #membership: Membership;
  readonly #replica: Replica;
  readonly #detector: Detector;
  readonly #reconciler: Reconciler;
  #queue = new Map<string, Message[]>();
  #streams = new Map<string, Message[]>();
  #seeds: Seeds;
  #headSize: number;
  #flushAt = Number.POSITIVE_INFINITY;
  #flushedAt = Number.NEGATIVE_INFINITY;
  #reconnectAt: number;
  #joinAt: number;
  #housekeepingAt: number;
  #lastStepAt: number;
  #isJoiner = false;
  #consecutiveMatches = 0;
  #hasCaughtUp = false;
  /** When this node took its name, as Unix time in milliseconds. */
  readonly #nameClaimedAt: number;
  #isDisplaced = false;

  constructor({ state, ...options }: NodeOptions) {
    checkName(options.name);
    for (const address of [options.address, ...options.seeds]) checkAddress(address);
    this.#options = options;
    const { name: self, clock, random, emit, names = new Names(), settings = DEFAULT_SETTINGS } = options;
    const now = (): number => clock.monotonic();
    const summary = this.#summary;
    this.#settings = settings;
    this.#nameClaimedAt = clock.now();
    const generation = Math.max(clock.now(), (state?.generation ?? 0) + 1);
    this.#members = new Members(names, summary);
    this.#seeds = new Seeds(options.seeds, this.#members);
    this.#replica = new Replica({
      self,
      names,
      summary,
      settings,
      now,
      decoded: options.decoded,
      onChange: (owner, changes) => emit({ type: "facts", owner, changes }),
      onRefused: (owner, reason) => emit({ type: "refused", owner, reason }),
    });
    this.#membership = new Membership({
      self: memberRecord(self, options.address, generation, 0, "alive"),
      members: this.#members,
      settings,
      now,
      random,
      spread: (record, by) => this.#spreadMember(record, by),
      notify: (address, record) => this.#send("datagram", address, { type: "member", record, by: "" }),
      probe: (record) => this.#probeSuspect(record),
      onStatus: (record, status) => this.#onStatus(record, status),
      onRenewal: (record, isSuspected) => this.#onRenewal(record, isSuspected),
      onConflict: (address) => this.#onConflict(address),
      onFull: (owner) => emit({ type: "refused", owner, reason: `more than ${settings.maxMembers} members` }),
      isInUse: options.isInUse,
    });
    const root = () => summary.root();
    const send = (to: string, message: Message): void => this.#send("datagram", to, message);
    const members = this.#members;
    const replica = this.#replica;
    const onFailure = (record: MemberRecord): void => this.#membership.suspect(record);
    const isMasqueraded = (address?: string): boolean => options.translation?.isMasqueraded(address) === true;
    this.#detector = new Detector(
      { self, names, members, settings, random, root, send, onFailure, clock, isMasqueraded },
      now(),
    );
    this.#reconciler = new Reconciler({
      self,
      names,
      members,
      replica,
      summary,
      settings,
      now,
      // The response to a datagram can need a stream, which the peer cannot open through NAT.
      send: (via, to, message) =>
        this.#send(message.type === "request" && isMasqueraded() ? "stream" : via, to, message),
      learn: (record, absentSeconds) => this.#membership.learn(record, "digest", "", absentSeconds),
      onPreviousRun: (previousGeneration) => this.#membership.renewAbove(previousGeneration),
    });
    this.#restore(state, generation);
    this.#headSize = sizeOfEmpty(this.#membership.self);
    this.#lastStepAt = now();
    this.#joinAt = now();
    this.#reconnectAt = now() + random() * settings.reconnectIntervalMs;
    this.#housekeepingAt = now() + HOUSEKEEPING_MS;
  }

  /** This node's current member record. */
  get self(): MemberRecord {
    return this.#membership.self;
  }

  /** The member table. Callers must not modify it. */
  get members(): Members {
    return this.#members;
  }

  /** The replicated facts. Modify them only through {@link write}. */
  get replica(): Replica {
    return this.#replica;
  }

  /** Content hashes for comparing nodes. */
  get summary(): Summary {
    return this.#summary;
  }

  /** True once this node's content has matched a peer's at least once. */
  get hasCaughtUp(): boolean {
    return this.#hasCaughtUp;
  }

  /** True while this node is receiving a large backlog. */
  get isCatchingUp(): boolean {
    return this.#reconciler.hasBacklog();
  }

  /** True while the first copies of the other nodes' logs are arriving. Unlike a backlog, this load always ends. */
  get isLoading(): boolean {
    return this.#reconciler.isLoading;
  }

  /** Timeout multiplier from 1 to 9. A value above 1 indicates degraded local health. */
  get slowness(): number {
    return this.#detector.slowness;
  }

  /** Number of rumors queued for sending. */
  get pendingRumors(): number {
    return this.#rumors.size;
  }

  /** Returns the monotonic time at which {@link tick} is next due. */
  nextWake(): number {
    if (this.#isDisplaced) return Number.POSITIVE_INFINITY;
    const urgent = Math.min(this.#detector.due(), this.#membership.due(), this.#flushAt, this.#joinAt);
    // At rest, the other timers run with the next probe.
    return this.#detector.alignmentMs > 0 ? urgent : Math.min(urgent, this.#reconnectAt, this.#housekeepingAt);
  }

  /** Returns to the usual timing after a rest. The timers that the rest has delayed are no sign of a stall. */
  wake(): void {
    const now = this.#options.clock.monotonic();
    this.#detector.hurry(now);
    this.#reconnectAt = Math.max(this.#reconnectAt, now);
    this.#housekeepingAt = Math.max(this.#housekeepingAt, now);
  }

  /** Runs all expired timers. */
  tick(): Outgoing[] {
    if (this.#isDisplaced) return [];
    const now = this.#beginStep();
    this.#detector.tick(now);
    this.#membership.tick(now);
    this.#join(now);
    this.#reconnect(now);
    this.#runHousekeeping(now);
    const outgoing = this.#drainQueues();
    if (now >= this.#flushAt) this.#flush(now, outgoing);
    return outgoing;
  }

  /** Processes a packet. `from` is the datagram's source address or the stream's ID. */
  receive(via: Via, from: string, packet: Packet): Outgoing[] {
    this.#beginStep();
    const { sender } = packet;
    const hasSameName = sender.name === this.self.name;
    if (this.#isDisplaced || (hasSameName && sender.address === this.self.address)) return [];
    if (hasSameName && this.#resolveNameConflict(from, packet)) return [];
    // A joining node learns only records that the cluster already has, so it does not spread them.
    this.#isJoiner = this.#members.present === 1;
    this.#membership.startPacket();
    this.#membership.learn(sender, "self", "");
    for (const message of packet.messages) this.#handleMessage(via, from, sender, message);
    this.#isJoiner = false;
    return this.#drainQueues();
  }

  /** Writes local facts atomically. See {@link Replica.write} for errors. */
  write(changes: readonly ValueChange[]): Outgoing[] {
    const before = this.#replica.write(changes);
    if (before !== undefined) this.#spreadWrite(before);
    return this.#drainQueues();
  }

  /** Changes the advertised address. */
  move(address: string): Outgoing[] {
    checkAddress(address);
    this.#membership.move(address);
    return this.#drainQueues();
  }

  setSeeds(addresses: readonly string[]): void {
    this.#seeds = new Seeds(addresses, this.#members);
  }

  /** Sends one datagram to each address. A node that receives it becomes a member. */
  ping(addresses: readonly string[]): Outgoing[] {
    for (const address of addresses) this.#detector.ping(address, "");
    return this.#drainQueues();
  }

  /** Announces a graceful leave. Do not use the node afterwards. */
  leave(): Outgoing[] {
    const record = this.#membership.leave();
    const selected = new Set([this.self.name]);
    for (let count = 0; count < timesToSend(this.#members.present); count++) {
      const member = this.#members.pick(this.#options.random, ({ name }) => !selected.has(name));
      if (member === undefined) break;
      selected.add(member.name);
      this.#send("datagram", member.address, { type: "member", record, by: "" });
    }
    return this.#drainQueues();
  }

  /** Removes a departed node from the whole cluster. Throws a NetError if the node may be alive. */
  forget(name: string): Outgoing[] {
    this.#membership.forget(name);
    return this.#drainQueues();
  }

  /** Returns the state to save for the next run. */
  state(): NodeState {
    const logs = [...this.#replica.owners()].map((owner) => {
      const { generation, version } = this.#replica.shown(owner);
      return { owner, generation, version, entries: this.#replica.facts(owner) };
    });
    // Include this node, so that the next run can detect an address change. Omit this node if it lost a name conflict.
    const isKept = (record: MemberRecord) =>
      isPresent(record) && !(this.#isDisplaced && record.name === this.self.name);
    const members = [...this.#members.all(), ...this.#members.remembered().values()].filter(isKept);
    return { savedAt: this.#options.clock.now(), generation: this.self.generation, members, logs };
  }

  #restore(state: NodeState | undefined, generation: number): void {
    for (const { owner, generation: previousGeneration, version, entries } of state?.logs ?? []) {
      this.#replica.restore(owner, previousGeneration, version, entries);
    }
    for (const record of state?.members ?? []) {
      if (record.name === this.#options.name) continue;
      this.#options.emit({ type: "member", record, status: this.#membership.remember(record) });
    }
    this.#replica.begin(generation);
  }

  #handleMessage(via: Via, from: string, sender: MemberRecord, message: Message): void {
    switch (message.type) {
      case "ping":
        this.#onPing(from, message.sequence, message.target);
        this.#compare(from, message.root);
        return;
      case "ack":
        this.#detector.onAck(message.sequence);
        this.#compare(from, message.root);
        return;
      case "ping-request":
        this.#detector.onPingRequest(from, message.sequence, message.target, message.address, this.#lastStepAt);
        return;
      case "nack":
        this.#detector.onNack(message.sequence);
        return;
      case "member":
        this.#membership.learn(message.record, "rumor", message.by);
        return;
      case "delta":
        this.#onDelta(via, from, message.delta);
        return;
      case "news":
        this.#reconciler.onAnnouncement(via, from, message.position, true);
        return;
      case "buckets":
        this.#reconciler.onBuckets(via, from, message.hashes);
        return;
      case "digest":
        this.#reconciler.onDigest(via, from, message.cover, message.entries, message.reply);
        return;
      case "request":
        if (isPresent(this.#members.get(sender.name) ?? sender)) this.#reconciler.onRequest(via, from, message.wants);
        return;
      case "end":
        this.#reconciler.onEnd(via, from, message.more);
        return;
      case "claim":
        // Already handled at the start of `receive`, and only for senders with this node's name.
        return;
    }
  }

  #onConflict(address: string): void {
    this.#options.emit({ type: "conflict", address });
    // Only a node with the same name acknowledges this ping. The two nodes then exchange `claim` messages to decide
    // which node keeps the name.
    this.#detector.ping(address, this.self.name);
  }

  /**
   * Resolves a name conflict, such as between cloned machines, in favor of the node that had the name first. Returns
   * true if this node loses.
   */
  #resolveNameConflict(from: string, { sender, messages }: Packet): boolean {
    const claim = messages.find((message) => message.type === "claim");
    const difference = claim === undefined ? 0 : claim.since - this.#nameClaimedAt;
    this.#isDisplaced =
      claim !== undefined && (difference < 0 || (difference === 0 && sender.address < this.self.address));
    if (this.#isDisplaced) this.#options.emit({ type: "displaced", address: sender.address });
    else this.#send("datagram", from, { type: "claim", since: this.#nameClaimedAt });
    return this.#isDisplaced;
  }

  /** Compares root hashes. Several consecutive matches with random peers indicate that the rumors have spread. */
  #compare(from: string, root: Root): void {
    const isEqual = this.#summary.isEqual(root);
    this.#consecutiveMatches = isEqual ? this.#consecutiveMatches + 1 : 0;
    // Two joining nodes can lack the same logs.
    this.#hasCaughtUp ||= isEqual && !this.isLoading;
    if (this.#consecutiveMatches >= MATCHES_TO_DROP_RUMORS) this.#rumors.settle();
    this.#reconciler.compare(from, root);
  }

  /** Probes a suspected member and includes the suspicion in the same datagram. */
  #probeSuspect(record: MemberRecord): void {
    this.#detector.probe(record, this.#lastStepAt);
    this.#send("datagram", record.address, { type: "member", record, by: "" });
  }

  /** Acknowledges a ping, unless it targets a node that previously had this address. */
  #onPing(from: string, sequence: number, target: string): void {
    if (target !== "" && target !== this.self.name) return;
    this.#send("datagram", from, { type: "ack", sequence, root: this.#summary.root() });
  }

  #onDelta(via: Via, from: string, delta: Delta): void {
    if (delta.owner === this.self.name || !this.#members.mayOwnFacts(delta.owner)) return;
    const { owner, generation } = delta;
    const isNewGeneration = this.#replica.shown(owner).generation < generation;
    const outcome = this.#replica.apply(delta);
    this.#reconciler.onDelta(via, from, delta, outcome);
    if (outcome !== "applied") return;
    if (isNewGeneration) this.#options.emit({ type: "generation", owner, generation });
    const { wasRequested, announcement } = this.#reconciler.onApplied(owner);
    if (announcement !== undefined) this.#announce(announcement);
    else if (!wasRequested) this.#spreadDelta(delta);
  }

  #onStatus(record: MemberRecord, status: MemberStatus): void {
    this.#seeds.observe(record);
    if (status === "forgotten") this.#replica.drop(record.name);
    else if (this.#members.get(record.name) !== undefined) this.#replica.confirm(record.name);
    this.#options.emit({ type: "member", record, status });
  }

  #onRenewal(self: MemberRecord, isSuspected: boolean): void {
    this.#headSize = sizeOfEmpty(self);
    if (this.#replica.position(self.name).generation !== self.generation) this.#replica.begin(self.generation);
    if (isSuspected) this.#detector.degradeHealth();
  }

  #spreadMember(record: MemberRecord, by: string): void {
    if (this.#isJoiner) return;
    const isConfirmation = record.state === "suspect" && by !== "" && this.#members.get(record.name) === record;
    const message: Message = { type: "member", record, by };
    this.#addRumor(isConfirmation ? `suspect ${record.name} ${by}` : `member ${record.name}`, message);
  }

  #spreadDelta(delta: Delta): void {
    const message: Message = { type: "delta", delta };
    const { owner, generation, to: version } = delta;
    const isSmall = sizeOfMessage(message) <= this.#settings.datagramBytes - this.#headSize;
    if (isSmall) this.#addRumor(`delta ${owner} ${generation} ${delta.from}`, message);
    else this.#announce({ owner, generation, version, base: 0 });
  }

  #announce(position: Position): void {
    this.#addRumor(`news ${position.owner}`, { type: "news", position });
  }

  /** Pushes a write as datagram-sized deltas, or only announces it if it is too large. */
  #spreadWrite(before: Position): void {
    const pieces: Delta[] = [];
    let { version } = before;
    const availableBytes = this.#settings.datagramBytes - this.#headSize;
    for (let piece = this.#replica.delta({ ...before, version }, availableBytes); piece !== undefined;) {
      pieces.push(piece);
      version = piece.to;
      piece = this.#replica.delta({ ...before, version }, availableBytes);
      if (pieces.length > MAX_PUSHED_DATAGRAMS) break;
    }
    if (pieces.length > MAX_PUSHED_DATAGRAMS) this.#announce(this.#replica.held(before.owner));
    else for (const piece of pieces) this.#spreadDelta(piece);
  }

  #addRumor(key: string, message: Message): void {
    this.#rumors.add(key, message, sizeOfMessage(message));
    this.#consecutiveMatches = 0;
    const due = Math.max(this.#options.clock.monotonic(), this.#flushedAt + this.#settings.gossipDelayMs);
    this.#flushAt = Math.min(this.#flushAt, due);
  }

  /**
   * Sends one round of rumors to random members. The interval between rounds backs off exponentially, because most
   * members have received a rumor after its first few rounds.
   */
  #flush(now: number, outgoing: Outgoing[]): void {
    const { fanout, gossipDelayMs, gossipIntervalMs, joinIntervalMs, datagramBytes } = this.#settings;
    const limit = timesToSend(this.#members.present);
    const availableBytes = datagramBytes - this.#headSize;
    const recipients = new Set([this.self.name]);
    this.#flushedAt = now;
    for (let count = 0; count < fanout * ROUND_DATAGRAMS; count++) {
      if (count >= fanout && !this.#rumors.hasFresh()) break;
      if (recipients.size >= this.#members.present) recipients.clear();
      const member = this.#members.pick(
        this.#options.random,
        ({ name }) => name !== this.self.name && !recipients.has(name),
      );
      if (member === undefined) break;
      recipients.add(member.name);
      const messages: Message[] = [];
      const size = datagramBytes - this.#rumors.take(availableBytes, limit, messages);
      if (messages.length === 0) break;
      outgoing.push({ via: "datagram", to: member.address, packet: { sender: this.self, messages }, size });
    }
    const gapMs = Math.min(gossipIntervalMs, gossipDelayMs * 2 ** (this.#rumors.minSendCount() / fanout));
    this.#flushAt = now + (this.#rumors.size === 0 ? Infinity : this.#members.present > 1 ? gapMs : joinIntervalMs);
  }

  /** Contacts a seed or a remembered member for as long as no other member is present. */
  #join(now: number): void {
    if (now < this.#joinAt) return;
    const { random } = this.#options;
    const others = this.#seeds.addresses.filter((seed) => seed !== this.self.address);
    this.#joinAt = Number.POSITIVE_INFINITY;
    if (this.#members.present > 1) return;
    this.#joinAt = now + this.#settings.joinIntervalMs * (0.75 + random() / 2);
    const known = [...this.#members.remembered().values()].filter(isPresent).map((record) => record.address);
    const target = choose(random() < 0.5 || others.length === 0 ? [...others, ...known] : others, random);
    if (target !== undefined) this.#reconciler.exchangeAll(target);
  }

  /** Pings dead members and missing seeds, so that partitions heal. */
  #reconnect(now: number): void {
    if (now < this.#reconnectAt) return;
    const { random } = this.#options;
    this.#reconnectAt = now + this.#settings.reconnectIntervalMs * (0.75 + random() / 2);
    if (this.#members.present === 1) this.#joinAt = Math.min(this.#joinAt, now);
    const unreached = new Set(this.#seeds.listReconnectTargets(this.self.address, this.#options.contacts?.()));
    for (let tried = 0; tried * this.#members.present < MIN_RECONNECTS; tried++) {
      const target = choose([...unreached], random);
      if (target === undefined) return;
      unreached.delete(target);
      this.#detector.ping(target, "");
    }
  }

  #runHousekeeping(now: number): void {
    if (now < this.#housekeepingAt) return;
    this.#housekeepingAt = now + HOUSEKEEPING_MS;
    this.#membership.housekeeping();
    this.#replica.housekeeping();
    this.#reconciler.housekeeping();
  }

  /**
   * Starts a step. If the process was stopped or swapped out, extends the deadlines to avoid suspecting healthy peers.
   */
  #beginStep(): number {
    const now = this.#options.clock.monotonic();
    const late = now - Math.max(this.nextWake(), this.#lastStepAt);
    this.#lastStepAt = now;
    if (late < STALL_MS) return now;
    this.#detector.degradeHealth();
    this.#detector.postpone(late);
    this.#membership.postpone(late);
    return now;
  }

  #send(via: Via, to: string, message: Message): void {
    const queue = via === "datagram" ? this.#queue : this.#streams;
    queue.getOrInsert(to, []).push(message);
  }

  /** Packs the queued messages into as few packets as possible and fills spare space with rumors. */
  #drainQueues(): Outgoing[] {
    const outgoing: Outgoing[] = [];
    if (this.#queue.size > 0) {
      for (const [to, messages] of this.#queue) this.#pack(outgoing, "datagram", to, messages);
      this.#queue = new Map();
    }
    if (this.#streams.size > 0) {
      for (const [to, messages] of this.#streams) this.#pack(outgoing, "stream", to, messages);
      this.#streams = new Map();
    }
    return outgoing;
  }

  #pack(outgoing: Outgoing[], via: Via, to: string, messages: readonly Message[]): void {
    const isDatagram = via === "datagram";
    const bytes = isDatagram ? this.#settings.datagramBytes : this.#settings.frameBytes;
    const availableBytes = bytes - this.#headSize;
    let left = availableBytes;
    let packed: Message[] = [];
    const emitPacket = (): void => {
      outgoing.push({ via, to, packet: { sender: this.self, messages: packed }, size: bytes - left });
      packed = [];
      left = availableBytes;
    };
    for (const message of messages) {
      const size = sizeOfMessage(message);
      if (size > left && packed.length > 0) emitPacket();
      packed.push(message);
      left -= size;
    }
    if (isDatagram) left = this.#rumors.take(left, timesToSend(this.#members.present), packed);
    emitPacket();
  }
}

function choose<T>(list: readonly T[], random: () => number): T | undefined {
  return list[Math.floor(random() * list.length)];
}

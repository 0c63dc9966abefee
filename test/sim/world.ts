import { decodePacket, encodePacket } from "../../gossip/codec.ts";
import { DuplicateSearch } from "../../gossip/duplicate-search.ts";
import type { GossipEvent } from "../../gossip/events.ts";
import { hashNumber } from "../../gossip/hash.ts";
import type { Outgoing, Packet, Via } from "../../gossip/message.ts";
import { Names } from "../../gossip/names.ts";
import { GossipNode } from "../../gossip/node.ts";
import type { ValueChange } from "../../gossip/replica.ts";
import { DEFAULT_SETTINGS, type GossipSettings, WIRE } from "../../gossip/settings.ts";
import type { NodeState } from "../../gossip/state.ts";
import { encodePreviousPacket } from "../support/cluster/previous-gossip.ts";
import { seededRandom } from "../support/random.ts";
import { EventLog } from "./event-log.ts";
import { Wheel } from "./wheel.ts";

/** Per-packet overhead of encryption and the IP and UDP headers, in bytes. */
const OVERHEAD = 45 + 28;
/** Maximum packets queued for a stalled node. Models the socket buffer. */
const SOCKET_BUFFER = 200;
const WALL = 1_800_000_000_000;

export interface WorldOptions {
  readonly seed: number;
  /** Datagram loss rate, from 0 to 1. */
  readonly loss?: number;
  /** Datagram duplication rate. */
  readonly doubled?: number;
  /** Maximum datagram latency in milliseconds. The minimum is 1. */
  readonly delayMs?: number;
  readonly settings?: GossipSettings;
  /** Returns true if a host still uses the facts of an unreachable member. */
  readonly isInUse?: (host: Host, member: string) => boolean;
  /** Encode and decode every packet instead of passing the object directly. */
  readonly codec?: boolean;
  /** Receives packets for addresses outside the simulation. If unset, they are dropped. */
  readonly outside?: (from: Host, outgoing: Outgoing) => void;
}

interface Delivery {
  readonly to: Host;
  readonly via: Via;
  readonly from: string;
  readonly packet: Packet;
}

/** A simulated machine, which may or may not be running a node. */
export interface Host {
  /** Seed addresses from the node's last start. */
  seeds?: readonly string[];
  readonly name: string;
  readonly index: number;
  address: string;
  node: GossipNode | undefined;
  /** The duplicate name search that a clone runs before it starts its node. */
  search: DuplicateSearch | undefined;
  /** Set if the machine was reinstalled, so this name never returns. */
  isGone: boolean;
  /** Time of the node's last start or stop. */
  changedAt: number;
  /** Time at which the current stall ends. */
  pausedUntil: number;
  /** Packets received during a stall. */
  readonly waiting: Delivery[];
  /** Partition group. Hosts in different groups cannot communicate. */
  group: number;
  /** Wall clock offset. */
  skewMs: number;
  wakeAt: number;
  /** True if the host encodes its packets like the previous release. */
  isPrevious: boolean;
  /** The snapshot on disk. */
  saved: NodeState | undefined;
  sentBytes: number;
  sentPackets: number;
}

/** A deterministic network in virtual time. The same seed and calls produce the same run. */
export class World {
  readonly names = new Names();
  readonly hosts: Host[] = [];
  readonly settings: GossipSettings;
  readonly eventLog: EventLog;
  readonly random: () => number;
  /** Called for each node event. */
  readonly listeners: ((host: Host, event: GossipEvent) => void)[] = [];
  /** Called for each datagram sent. */
  readonly taps: ((from: string, packet: Packet) => void)[] = [];
  /** Datagram loss rate. Can be changed during a run. */
  loss: number;
  now = 0;
  /** Hash of every delivered packet, including its destination and arrival time. */
  traceHash = 0;
  packets = 0;
  largestDatagram = 0;
  largestFrame = 0;
  /** Time at which a partition or stall last began or ended. */
  disturbedAt = Number.NEGATIVE_INFINITY;
  readonly #options: WorldOptions;
  readonly #wheel = new Wheel<Delivery | Host>();
  readonly #byAddress = new Map<string, Host>();
  #addresses = 0;

  constructor(options: WorldOptions) {
    this.#options = options;
    this.settings = options.settings ?? DEFAULT_SETTINGS;
    this.loss = options.loss ?? 0;
    this.random = seededRandom(options.seed);
    this.eventLog = new EventLog(() => this.now);
  }

  /** Adds a host without starting its node. */
  addHost(name = `node-${this.hosts.length}`, address = this.#freshAddress()): Host {
    const index = this.hosts.length;
    const host: Host = {
      name,
      index,
      address,
      node: undefined,
      search: undefined,
      isGone: false,
      changedAt: 0,
      pausedUntil: 0,
      waiting: [],
      group: 0,
      skewMs: 0,
      wakeAt: Number.POSITIVE_INFINITY,
      isPrevious: false,
      saved: undefined,
      sentBytes: 0,
      sentPackets: 0,
    };
    this.hosts.push(host);
    this.#byAddress.set(address, host);
    return host;
  }

  /** Changes a host's address. Call {@link follow} to notify its node. */
  readdress(host: Host): void {
    this.#byAddress.delete(host.address);
    host.address = this.#freshAddress();
    this.#byAddress.set(host.address, host);
    host.changedAt = this.now;
    this.eventLog.record(host.name, `has the address ${host.address} now`);
  }

  /** Notifies a node of its host's new address. */
  follow(host: Host): void {
    if (host.node !== undefined) this.#sendAll(host, host.node.move(host.address));
    this.#plan(host);
  }

  /** Reinstalls a host with an empty disk, a new name and the same address. */
  reinstall(host: Host): Host {
    if (host.node !== undefined) this.kill(host);
    host.isGone = true;
    const reinstalled = this.addHost(`${host.name}.anew-${this.hosts.length}`, host.address);
    this.eventLog.record(host.name, `is reinstalled as ${reinstalled.name}`);
    return reinstalled;
  }

  /** Clones a host and its disk, then runs the duplicate name search. Reports the original's address if found. */
  searchOriginal(original: Host, peers: readonly Host[]): string | undefined {
    const { name, saved } = original;
    const lastAddress = saved?.members.find((record) => record.name === name)?.address;
    const copy = this.addHost(name);
    copy.isGone = true;
    let found: string | undefined;
    let isOver = false;
    copy.search = new DuplicateSearch({
      name,
      address: copy.address,
      lastAddress,
      peers: peers.map(({ address }) => address),
      clock: { monotonic: () => this.now },
      onEnd: (address) => {
        [found, isOver] = [address, true];
      },
    });
    this.#plan(copy);
    this.runUntil(() => isOver, 5_000);
    copy.search = undefined;
    this.#byAddress.delete(copy.address);
    this.hosts.pop();
    return found;
  }

  #freshAddress(): string {
    const number = this.#addresses++;
    return `10.${number >> 16}.${(number >> 8) & 255}.${number & 255}:62501`;
  }

  /** Starts a host's node, which joins through `seeds`. */
  start(host: Host, seeds: readonly Host[]): GossipNode {
    this.eventLog.record(host.name, `starts${host.saved === undefined ? "" : " with its snapshot"}`);
    const random = seededRandom(Math.floor(this.random() * 0x1_0000_0000));
    const state = host.saved === undefined ? {} : { state: host.saved };
    host.seeds = seeds.map(({ address }) => address);
    const node = new GossipNode({
      name: host.name,
      address: host.address,
      seeds: host.seeds,
      clock: { now: () => WALL + this.now + host.skewMs, monotonic: () => this.now },
      random,
      settings: this.settings,
      names: this.names,
      isInUse: (member) => this.#options.isInUse?.(host, member) === true,
      emit: (event) => this.#onEvent(host, event),
      ...state,
    });
    host.node = node;
    host.changedAt = this.now;
    host.pausedUntil = 0;
    this.#plan(host);
    return node;
  }

  /** Stops a node abruptly, like a power failure. Its saved snapshot survives. */
  kill(host: Host): void {
    this.eventLog.record(host.name, "is killed");
    this.#end(host);
  }

  /** Stops a node with a graceful leave. */
  leave(host: Host): void {
    this.eventLog.record(host.name, "leaves");
    if (host.node !== undefined) this.#sendAll(host, host.node.leave());
    this.#end(host);
  }

  /** Writes a node's snapshot to its disk. */
  save(host: Host): void {
    host.saved = host.node?.state();
  }

  /** Stalls a node and queues its incoming packets. */
  pause(host: Host, ms: number): void {
    this.eventLog.record(host.name, `stalls for ${ms} ms`);
    host.pausedUntil = this.now + ms;
    this.disturbedAt = Math.max(this.disturbedAt, this.now + ms);
    this.#schedule(host, host.pausedUntil);
  }

  /** Partitions the network into the groups that `groupOf` returns. */
  split(groupOf: (host: Host) => number): void {
    for (const host of this.hosts) host.group = groupOf(host);
    this.disturbedAt = Math.max(this.disturbedAt, this.now);
    this.eventLog.record("network", `splits into ${new Set(this.hosts.map(({ group }) => group)).size} parts`);
  }

  heal(): void {
    for (const host of this.hosts) host.group = 0;
    this.disturbedAt = Math.max(this.disturbedAt, this.now);
    this.eventLog.record("network", "is healed");
  }

  /** Sets a machine's wall clock forward or back. */
  jump(host: Host, ms: number): void {
    this.eventLog.record(host.name, `has its clock moved by ${ms} ms`);
    host.skewMs += ms;
  }

  /** Publishes facts on a node. */
  write(host: Host, changes: readonly ValueChange[]): void {
    if (host.node !== undefined) this.#sendAll(host, host.node.write(changes));
    this.#plan(host);
  }

  /** Runs `forget` on a node. */
  forget(host: Host, name: string): void {
    this.eventLog.record(host.name, `forgets ${name}`);
    if (host.node !== undefined) this.#sendAll(host, host.node.forget(name));
    this.#plan(host);
  }

  /** Injects a replayed or forged packet. */
  inject(to: Host, from: string, packet: Packet): void {
    this.#wheel.add(this.now, this.now + 1, { to, via: "datagram", from, packet });
  }

  /** Delivers a packet from outside the simulation. */
  arrive(to: Host, via: Via, from: string, packet: Packet): void {
    this.#deliver({ to, via, from, packet });
  }

  /** Advances virtual time. */
  run(ms: number): void {
    const until = this.now + ms;
    while (this.now < until) {
      this.now++;
      for (const event of this.#wheel.take(this.now)) {
        if ("packet" in event) this.#deliver(event);
        else this.#wake(event);
      }
    }
  }

  /** Advances time until `isDone`, checking every `stepMs`. Returns the elapsed time, or undefined after `limitMs`. */
  runUntil(isDone: () => boolean, limitMs: number, stepMs = 10): number | undefined {
    const start = this.now;
    while (this.now - start < limitMs) {
      if (isDone()) return this.now - start;
      this.run(stepMs);
    }
    return isDone() ? this.now - start : undefined;
  }

  /** Hosts with a running node. */
  up(): Host[] {
    return this.hosts.filter(({ node }) => node !== undefined);
  }

  #end(host: Host): void {
    host.node = undefined;
    host.changedAt = this.now;
    host.wakeAt = Number.POSITIVE_INFINITY;
    host.waiting.length = 0;
  }

  #onEvent(host: Host, event: GossipEvent): void {
    if (event.type === "member") this.eventLog.recordStatus(host.name, event.record.name, event.status);
    for (const listener of this.listeners) listener(host, event);
  }

  #wake(host: Host): void {
    const node = host.node ?? host.search;
    if (node === undefined || this.now < host.wakeAt) return;
    host.wakeAt = Number.POSITIVE_INFINITY;
    if (this.now < host.pausedUntil) {
      this.#schedule(host, host.pausedUntil);
      return;
    }
    for (const delivery of host.waiting.splice(0)) this.#deliver(delivery);
    this.#sendAll(host, node.tick());
    this.#plan(host);
  }

  #plan(host: Host): void {
    const at = Math.max(this.now + 1, Math.ceil((host.node ?? host.search)?.nextWake() ?? Number.POSITIVE_INFINITY));
    if (at < host.wakeAt) this.#schedule(host, at);
  }

  #schedule(host: Host, at: number): void {
    host.wakeAt = at;
    this.#wheel.add(this.now, at, host);
  }

  #deliver(delivery: Delivery): void {
    const { to, via, from, packet } = delivery;
    const node = to.node ?? to.search;
    if (node === undefined) return;
    if (this.now < to.pausedUntil) {
      if (to.waiting.length < SOCKET_BUFFER || via === "stream") to.waiting.push(delivery);
      return;
    }
    this.packets++;
    this.traceHash = hashNumber(hashNumber(this.traceHash, this.now), to.index * 64 + packet.messages.length);
    this.#sendAll(to, node.receive(via, from, packet));
    this.#plan(to);
  }

  #sendAll(host: Host, outgoing: readonly Outgoing[]): void {
    for (const out of outgoing) this.#send(host, out);
  }

  #send(host: Host, outgoing: Outgoing): void {
    const { via, to, packet, size } = outgoing;
    host.sentBytes += size + OVERHEAD;
    host.sentPackets++;
    if (via === "datagram") this.largestDatagram = Math.max(this.largestDatagram, size);
    else this.largestFrame = Math.max(this.largestFrame, size);
    if (via === "datagram") for (const tap of this.taps) tap(host.address, packet);
    const target = this.#byAddress.get(to);
    if (target === undefined) this.#options.outside?.(host, outgoing);
    if (target === undefined || target.group !== host.group) return;
    if (via === "datagram" && this.random() < this.loss) return;
    const delivery = { to: target, via, from: host.address, packet: this.#carried(host, outgoing) };
    this.#wheel.add(this.now, this.now + this.#delay(via), delivery);
    if (via === "datagram" && this.random() < (this.#options.doubled ?? 0)) {
      this.#wheel.add(this.now, this.now + this.#delay(via), delivery);
    }
  }

  /** All stream frames have the same latency, which preserves their order. */
  #delay(via: Via): number {
    const longest = this.#options.delayMs ?? 4;
    return via === "stream" ? 2 * longest : 1 + Math.floor(this.random() * longest);
  }

  /** Returns the packet as the receiver decodes it. */
  #carried(from: Host, { packet }: Outgoing): Packet {
    if (this.#options.codec !== true) return packet;
    // A claim is always a reply, and replies have the current version.
    const isPrevious = from.isPrevious && packet.messages.every(({ type }) => type !== "claim");
    const bytes = isPrevious ? encodePreviousPacket(packet) : encodePacket(packet);
    if (bytes.length > WIRE.frame) throw new Error(`a packet of ${bytes.length} bytes`);
    return decodePacket(bytes);
  }
}

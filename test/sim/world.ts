import { COMMON_VERSION, decodePacket, encodePacket, NEWEST_VERSION } from "../../gossip/codec.ts";
import { hashNumber } from "../../gossip/hash.ts";
import type { Outgoing, Packet, Via } from "../../gossip/message.ts";
import { Names } from "../../gossip/names.ts";
import { NamesakeSearch } from "../../gossip/namesake.ts";
import { type GossipEvent, GossipNode } from "../../gossip/node.ts";
import type { ValueChange } from "../../gossip/replica.ts";
import { DEFAULT_SETTINGS, type GossipSettings, WIRE } from "../../gossip/settings.ts";
import type { NodeState } from "../../gossip/state.ts";
import { seededRandom } from "../support/random.ts";
import { Story } from "./story.ts";
import { Wheel } from "./wheel.ts";

/** Bytes that the seal and the heads of IP and UDP add to each packet. */
const OVERHEAD = 45 + 28;
/** Packets that wait for a node that stands still, as in a socket's buffer. */
const SOCKET_BUFFER = 200;
const WALL = 1_800_000_000_000;

export interface WorldOptions {
  readonly seed: number;
  /** Share of datagrams that is lost, 0 … 1. */
  readonly loss?: number;
  /** Share of datagrams that arrives twice. */
  readonly doubled?: number;
  /** Longest way of a datagram, milliseconds; the shortest is 1. */
  readonly delayMs?: number;
  readonly settings?: GossipSettings;
  /** Encode and decode every packet, instead of handing it over as it is. */
  readonly codec?: boolean;
  /** Takes what is sent to an address that no host has; without it that is lost. */
  readonly outside?: (from: Host, outgoing: Outgoing) => void;
}

interface Delivery {
  readonly to: Host;
  readonly via: Via;
  readonly from: string;
  readonly packet: Packet;
}

/** A machine of the simulated cluster, with or without a running node. */
export interface Host {
  /** Addresses that its node was started with. */
  seeds?: readonly string[];
  readonly name: string;
  readonly index: number;
  address: string;
  node: GossipNode | undefined;
  /** Runs before the node, on a copied machine. */
  search: NamesakeSearch | undefined;
  /** Its name never comes back: the machine was installed anew. */
  isGone: boolean;
  /** Moment when the node started or stopped last. */
  changedAt: number;
  /** Moment until which it stands still. */
  pausedUntil: number;
  /** Packets that arrived while it stands still. */
  readonly waiting: Delivery[];
  /** Hosts of different groups don't reach each other. */
  group: number;
  /** What its wall clock is off. */
  skewMs: number;
  wakeAt: number;
  /** Version of the wire format that its release speaks; 1 is the one that knows no other. */
  speaks: number;
  /** What its disk holds. */
  saved: NodeState | undefined;
  sentBytes: number;
  sentPackets: number;
}

/** A network of nodes in virtual time. Everything follows from the seed: the same calls give the same run. */
export class World {
  readonly names = new Names();
  readonly hosts: Host[] = [];
  readonly settings: GossipSettings;
  readonly story: Story;
  readonly random: () => number;
  /** Told of what nodes report. */
  readonly listeners: ((host: Host, event: GossipEvent) => void)[] = [];
  /** Shown each datagram that is sent. */
  readonly taps: ((from: string, packet: Packet) => void)[] = [];
  /** Share of datagrams that is lost; may be changed. */
  loss: number;
  now = 0;
  /** A hash over every packet that arrived, where and when. */
  traceHash = 0;
  packets = 0;
  /** Packets in a version that the receiver's release doesn't read. */
  refused = 0;
  largestDatagram = 0;
  largestFrame = 0;
  /** Moment of the last partition, pause or its end. */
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
    this.story = new Story(() => this.now);
  }

  /** Adds a machine, without a running node. */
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
      speaks: NEWEST_VERSION,
      saved: undefined,
      sentBytes: 0,
      sentPackets: 0,
    };
    this.hosts.push(host);
    this.#byAddress.set(address, host);
    return host;
  }

  /** Gives a machine another address; its node hears of it with {@link follow}. */
  readdress(host: Host): void {
    this.#byAddress.delete(host.address);
    host.address = this.#freshAddress();
    this.#byAddress.set(host.address, host);
    host.changedAt = this.now;
    this.story.tell(host.name, `has the address ${host.address} now`);
  }

  /** The node of a machine has noticed the new address. */
  follow(host: Host): void {
    if (host.node !== undefined) this.#sendAll(host, host.node.move(host.address));
    this.#plan(host);
  }

  /** A machine without its disk is installed anew: another name at the same address. */
  reinstall(host: Host): Host {
    if (host.node !== undefined) this.kill(host);
    host.isGone = true;
    const anew = this.addHost(`${host.name}.anew-${this.hosts.length}`, host.address);
    this.story.tell(host.name, `is installed anew as ${anew.name}`);
    return anew;
  }

  /** A copy of a machine, with all that its disk holds, looks for the original; where that is, or undefined. */
  searchOriginal(original: Host, peers: readonly Host[]): string | undefined {
    const { name, saved } = original;
    const former = saved?.members.find((record) => record.name === name)?.address;
    const copy = this.addHost(name);
    copy.isGone = true;
    let found: string | undefined;
    let isOver = false;
    copy.search = new NamesakeSearch({
      name,
      address: copy.address,
      former,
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

  /** Starts the node of a machine; `seeds` are the machines that it joins through. */
  start(host: Host, seeds: readonly Host[]): GossipNode {
    this.story.tell(host.name, `starts${host.saved === undefined ? "" : " with its snapshot"}`);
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
      emit: (event) => this.#onEvent(host, event),
      ...state,
    });
    host.node = node;
    host.changedAt = this.now;
    host.pausedUntil = 0;
    this.#plan(host);
    return node;
  }

  /** Ends a node without a word, as a power cut does; its disk keeps what was saved before. */
  kill(host: Host): void {
    this.story.tell(host.name, "is killed");
    this.#end(host);
  }

  /** Ends a node that says goodbye. */
  leave(host: Host): void {
    this.story.tell(host.name, "leaves");
    if (host.node !== undefined) this.#sendAll(host, host.node.leave());
    this.#end(host);
  }

  /** Writes a node's snapshot to its disk. */
  save(host: Host): void {
    host.saved = host.node?.state();
  }

  /** Lets a node stand still; what arrives meanwhile waits. */
  pause(host: Host, ms: number): void {
    this.story.tell(host.name, `stands still for ${ms} ms`);
    host.pausedUntil = this.now + ms;
    this.disturbedAt = Math.max(this.disturbedAt, this.now + ms);
    this.#schedule(host, host.pausedUntil);
  }

  /** Cuts the network: hosts reach only those whose group `groupOf` gives the same number. */
  split(groupOf: (host: Host) => number): void {
    for (const host of this.hosts) host.group = groupOf(host);
    this.disturbedAt = Math.max(this.disturbedAt, this.now);
    this.story.tell("network", `splits into ${new Set(this.hosts.map(({ group }) => group)).size} parts`);
  }

  heal(): void {
    for (const host of this.hosts) host.group = 0;
    this.disturbedAt = Math.max(this.disturbedAt, this.now);
    this.story.tell("network", "is whole again");
  }

  /** Sets a machine's wall clock forward or back. */
  jump(host: Host, ms: number): void {
    this.story.tell(host.name, `has its clock moved by ${ms} ms`);
    host.skewMs += ms;
  }

  /** Publishes facts on a node. */
  write(host: Host, changes: readonly ValueChange[]): void {
    if (host.node !== undefined) this.#sendAll(host, host.node.write(changes));
    this.#plan(host);
  }

  /** Has a node forget another for good. */
  forget(host: Host, name: string): void {
    this.story.tell(host.name, `is told to forget ${name}`);
    if (host.node !== undefined) this.#sendAll(host, host.node.forget(name));
    this.#plan(host);
  }

  /** Puts a packet into the network as if somebody sent it now: for replays and forgeries. */
  inject(to: Host, from: string, packet: Packet): void {
    this.#wheel.add(this.now, this.now + 1, { to, via: "datagram", from, packet });
  }

  /** Hands a host what somebody outside of this network has sent. */
  arrive(to: Host, via: Via, from: string, packet: Packet): void {
    this.#deliver({ to, via, from, packet });
  }

  /** Lets time pass. */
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

  /** Lets time pass until `isDone`, looking every `stepMs`; the time that it took, undefined when `limitMs` was not enough. */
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
    if (event.type === "member") this.story.tellStatus(host.name, event.record.name, event.status);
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
    const carried = this.#carried(host, target, outgoing);
    if (carried === undefined) return;
    const delivery = { to: target, via, from: host.address, packet: carried };
    this.#wheel.add(this.now, this.now + this.#delay(via), delivery);
    if (via === "datagram" && this.random() < (this.#options.doubled ?? 0)) {
      this.#wheel.add(this.now, this.now + this.#delay(via), delivery);
    }
  }

  /** Streams keep their order in this network: they all take the same time. */
  #delay(via: Via): number {
    const longest = this.#options.delayMs ?? 4;
    return via === "stream" ? 2 * longest : 1 + Math.floor(this.random() * longest);
  }

  /** The packet as it arrives; undefined when the receiver's release refuses it. */
  #carried(from: Host, to: Host, { packet, version }: Outgoing): Packet | undefined {
    if (this.#options.codec !== true) return packet;
    const spoken = Math.min(version, from.speaks);
    if (spoken > to.speaks) {
      this.refused++;
      return undefined;
    }
    const bytes = encodePacket({ ...packet, reads: from.speaks }, spoken);
    if (bytes.length > WIRE.frame) throw new Error(`a packet of ${bytes.length} bytes`);
    const read = decodePacket(bytes);
    return to.speaks === COMMON_VERSION ? { ...read, reads: COMMON_VERSION } : read;
  }
}

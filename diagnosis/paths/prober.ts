import type { Echo } from "../../kernel/echo.ts";
import { formatIp, type Ip } from "../../lib/address.ts";
import type { Clock } from "../../lib/clock.ts";
import { every } from "../../lib/every.ts";
import type { PathSeen } from "../observations.ts";
import { Path } from "./path.ts";
import { decodeWord, encodeWord } from "./word.ts";

/** Every so often one peer gets a small probe, the next in turn: 120 bytes on the wire, whatever the cluster's size. */
const TURN_MS = 500;
/** Each so many turns one peer gets a full-sized probe, too. */
const FULL_TURNS = 12;
/** Peers that get probes besides, because it is doubtful how they are reached, and probes for each in a turn. */
const DOUBTFUL = { peers: 8, probes: 3 } as const;
/** An IP packet with a word, bytes. */
const SMALL = 64;

export interface Peer {
  /** Id of the node. */
  readonly node: string;
  readonly name: string;
  /** Its end of the tunnel. */
  readonly endpoint: Ip;
}

/** What probes go out and come in by. */
export interface EchoPort {
  send(to: Ip, identifier: number, content: Uint8Array, bytes: number): string | undefined;
  receive(): readonly Echo[];
}

export interface ProberOptions {
  readonly port: EchoPort;
  readonly clock: Clock;
  /** 0 ≤ number < 1. */
  readonly random: () => number;
  /** Length of the largest packet that the tunnel takes, bytes. */
  readonly full: number;
}

interface Probed {
  readonly peer: Peer;
  /** The peer's, as text. */
  readonly endpoint: string;
  readonly path: Path;
}

/** The wall clock to fractions of a millisecond, as the kernel dates what arrives: a clock that counts whole ones is
 *  never ahead, so the greatest distance to the monotonic one is the true one. */
class FineClock {
  readonly #clock: Clock;
  #distance = Number.NEGATIVE_INFINITY;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  now(): number {
    const monotonic = this.#clock.monotonic();
    const distance = this.#clock.now() - monotonic;
    // Somebody has set the clock.
    if (Math.abs(distance - this.#distance) > 2) this.#distance = distance;
    this.#distance = Math.max(this.#distance, distance);
    return monotonic + this.#distance;
  }
}

/** Pings the tunnel's other ends, which their kernels answer, so that loss, delay and the size that passes are known
 *  before somebody complains. The load doesn't grow with the cluster: a peer's turn comes the later, the more there
 *  are. */
export class PathProber {
  readonly #options: ProberOptions;
  readonly #session: number;
  readonly #stop: () => void;
  readonly #wall: FineClock;
  #peers: readonly Peer[] = [];
  #all: readonly Probed[] = [];
  #byEndpoint = new Map<string, Probed>();
  /** The few that a turn has to look at. */
  #busy = new Set<Probed>();
  #turns = 0;

  constructor(options: ProberOptions) {
    this.#options = options;
    this.#session = Math.floor(options.random() * 2 ** 32);
    this.#wall = new FineClock(options.clock);
    this.#stop = every(options.clock, TURN_MS, () => this.#turn());
  }

  /** Probes these from now on, and forgets others. */
  setPeers(peers: readonly Peer[]): void {
    const { full } = this.#options;
    if (peers === this.#peers) return;
    this.#peers = peers;
    this.#all = peers.map((peer) => {
      const endpoint = formatIp(peer.endpoint);
      const known = this.#byEndpoint.get(endpoint);
      return { peer, endpoint, path: known?.peer.node === peer.node ? known.path : new Path(full) };
    });
    this.#byEndpoint = new Map(this.#all.map((each) => [each.endpoint, each]));
    this.#busy = new Set(this.#all.filter(({ path }) => !path.isIdle));
  }

  /** True when no path has anything to complain of. */
  get isCalm(): boolean {
    return this.#all.every(({ path }) => path.isCalm);
  }

  report(): PathSeen[] {
    const now = this.#options.clock.monotonic();
    return this.#all.map(({ peer: { node, name }, endpoint, path }) => ({ node, name, endpoint, ...path.report(now) }));
  }

  stop(): void {
    this.#stop();
  }

  #turn(): void {
    this.#receive();
    const now = this.#options.clock.monotonic();
    const busy = [...this.#busy];
    for (const { path } of busy) path.expire(now);
    const first = this.#all[this.#turns % this.#all.length];
    if (first === undefined) return;
    this.#turns += 1;
    this.#send(first, SMALL);
    const doubtful = busy.filter(({ path }) => path.isDoubtful).slice(0, DOUBTFUL.peers);
    for (const each of doubtful) for (let count = 0; count < DOUBTFUL.probes; count++) this.#send(each, SMALL);
    this.#sendFull(busy);
    for (const each of busy) if (each.path.isIdle) this.#busy.delete(each);
  }

  #sendFull(busy: readonly Probed[]): void {
    const all = this.#all;
    const regular = this.#turns % FULL_TURNS === 0 ? all[(this.#turns / FULL_TURNS) % all.length] : undefined;
    const wanting = busy.filter(({ path }) => path.wantsFull).slice(0, DOUBTFUL.peers);
    for (const each of new Set(regular === undefined ? wanting : [regular, ...wanting])) {
      this.#send(each, each.path.full);
    }
    for (const each of busy) {
      // Twice, since one that is lost by accident would give a size that is too small.
      for (const bytes of each.path.takeSizes()) for (let count = 0; count < 2; count++) this.#send(each, bytes);
    }
  }

  #send(probed: Probed, bytes: number): void {
    const { peer, path } = probed;
    this.#busy.add(probed);
    const { port, clock } = this.#options;
    const sequence = path.sent(clock.monotonic(), bytes);
    const word = encodeWord({ session: this.#session, sequence, bytes, at: this.#wall.now() });
    // What the kernel doesn't send is as lost as what the network drops.
    port.send(peer.endpoint, this.#session & 0xffff, word, bytes);
  }

  #receive(): void {
    const { port, clock } = this.#options;
    for (const { type, from, content, at } of port.receive()) {
      const path = this.#byEndpoint.get(formatIp(from))?.path;
      const word = decodeWord(content);
      if (path === undefined || word === undefined) continue;
      if (type === "request") path.heard(clock.monotonic(), word.at - at);
      else if (word.session === this.#session) path.returned(word, Math.max(0, at - word.at));
    }
  }
}

import type { Echo } from "../../kernel/sockets/echo.ts";
import { formatIp, type Ip } from "../../lib/address.ts";
import type { Clock } from "../../lib/clock.ts";
import { type Pace, selectInterval } from "../../lib/scheduling/rest.ts";
import type { Services } from "../../lib/services.ts";
import type { PathObservation } from "./observation.ts";
import { Path } from "./path.ts";
import { decodeProbePayload, encodeProbePayload } from "./payload.ts";
import { Rotation } from "./rotation.ts";

/** The interval between calls of {@link PathProber.tick}. */
export const TICK_MS = 500;
/** At rest, a tick sends the probes of two. */
export const TICK_PACE: Pace = [TICK_MS, 2 * TICK_MS];
/** Each peer gets a small probe (120 bytes on the wire) at least once in this many ticks, within the limits below. */
export const ROUND_TICKS = 4;
/** The maximum number of peers of each class that get a small probe in one tick. */
const MAX_PEERS = { regular: 8, doubted: 16, missing: 32, silent: 8 } as const;
/** In a larger cluster, a round takes more than {@link ROUND_TICKS}. */
export const MAX_PEERS_PER_ROUND = ROUND_TICKS * MAX_PEERS.regular;
/** A path is silent after this many rounds without a reply. Fewer suffice if another source also doubts the peer. */
export const SILENT_ROUNDS = { usual: 4, doubted: 2 } as const;
/** Number of ticks between full-size probes. */
const MTU_PROBE_TICKS = 12;
/** Lossy paths get extra probes. Each tick sends them to at most `peers` peers, with `probes` probes for each peer. */
const EXTRA_PROBES = { peers: 8, probes: 3 } as const;
/** IP packet size of a small probe, in bytes. */
const SMALL_PROBE_BYTES = 64;

export interface Peer {
  /** The node ID. */
  readonly node: string;
  readonly name: string;
  /** The probed address. */
  readonly endpoint: Ip;
}

/** Sends probes and receives their replies, as ICMP echo messages do. */
export interface EchoPort {
  send(to: Ip, identifier: number, content: Uint8Array, bytes: number): string | undefined;
  receive(): readonly Echo[];
}

export interface ProberOptions extends Pick<Services, "clock" | "random"> {
  readonly port: EchoPort;
  /** The tunnel MTU in bytes. */
  readonly full: number;
  /** Probes each new peer at a higher rate until its loss ratio is known. */
  readonly isUrgent?: boolean;
}

interface ProbeTarget {
  readonly peer: Peer;
  /** `peer.endpoint`, formatted. */
  readonly endpoint: string;
  readonly path: Path;
}

/**
 * A wall clock with sub-millisecond resolution, for comparison with kernel receive timestamps. It adds an offset to the
 * monotonic clock. The system's wall clock rounds down to whole milliseconds, so the largest observed difference
 * between the two clocks is the most accurate offset.
 */
class HighResolutionClock {
  readonly #clock: Clock;
  #offset = Number.NEGATIVE_INFINITY;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  now(): number {
    const monotonic = this.#clock.monotonic();
    const offset = this.#clock.now() - monotonic;
    // If the offset changes by more than 2 ms, the wall clock was stepped.
    if (Math.abs(offset - this.#offset) > 2) this.#offset = offset;
    this.#offset = Math.max(this.#offset, offset);
    return monotonic + this.#offset;
  }
}

/**
 * Measures reachability, loss, latency and path MTU by pinging each peer. The peer's kernel sends the replies. The
 * probe rate is limited, so each peer is probed less often in a large cluster.
 */
export class PathProber {
  readonly #options: ProberOptions;
  readonly #session: number;
  readonly #wallClock: HighResolutionClock;
  #peers: readonly Peer[] = [];
  #targets: readonly ProbeTarget[] = [];
  #byEndpoint = new Map<string, ProbeTarget>();
  #byNode = new Map<string, ProbeTarget>();
  /** Paths that have losses. */
  #lossyTargets = new Set<ProbeTarget>();
  #lossyPeers: readonly Peer[] | undefined;
  readonly #turns = { regular: new Rotation(), doubted: new Rotation(), silent: new Rotation() };
  /** Paths that need processing on the next tick. */
  #activeTargets = new Set<ProbeTarget>();
  /** Paths that have changed since they were last found healthy. */
  #uncheckedTargets = new Set<ProbeTarget>();
  #ticks = 0;

  constructor(options: ProberOptions) {
    this.#options = options;
    this.#session = Math.floor(options.random() * 2 ** 32);
    this.#wallClock = new HighResolutionClock(options.clock);
  }

  /** Replaces the set of peers. Peers that stay in the set keep their statistics. */
  setPeers(peers: readonly Peer[]): void {
    const { full, isUrgent } = this.#options;
    if (peers === this.#peers) return;
    this.#peers = peers;
    this.#targets = peers.map((peer) => {
      const endpoint = formatIp(peer.endpoint);
      const known = this.#byEndpoint.get(endpoint);
      return { peer, endpoint, path: known?.peer.node === peer.node ? known.path : new Path(full, isUrgent) };
    });
    this.#byEndpoint = new Map(this.#targets.map((each) => [each.endpoint, each]));
    this.#activeTargets = new Set(this.#targets.filter(({ path }) => !path.isIdle));
    this.#uncheckedTargets = new Set(this.#targets);
    this.#byNode = new Map(this.#targets.map((each) => [each.peer.node, each]));
    this.#lossyTargets = new Set(this.#targets.filter(({ path }) => path.hasLosses));
    this.#lossyPeers = undefined;
  }

  /** The peers whose paths have losses. The list keeps its identity until it changes. */
  get lossyPeers(): readonly Peer[] {
    this.#lossyPeers ??= Array.from(this.#lossyTargets, ({ peer }) => peer);
    return this.#lossyPeers;
  }

  pathTo(node: string): Pick<Path, "missedRounds" | "isAnswering"> | undefined {
    return this.#byNode.get(node)?.path;
  }

  /** True if all paths are healthy. */
  get isHealthy(): boolean {
    for (const target of this.#uncheckedTargets) {
      if (!target.path.isHealthy) return false;
      this.#uncheckedTargets.delete(target);
    }
    return true;
  }

  report(): PathObservation[] {
    const now = this.#options.clock.monotonic();
    return this.#targets.map(({ peer: { node, name }, path }) => ({ node, name, ...path.report(now) }));
  }

  /** Returns true if a probe of the current round has no reply yet, or if a path has losses. */
  awaitsReplies(): boolean {
    this.#receive();
    return this.#lossyTargets.size > 0 || this.#activeTargets.values().some(({ path }) => path.isAwaited);
  }

  /** Ends a round of probes and starts the next. The `doubted` nodes are probed in every round, within the limits. */
  tick(doubted: Iterable<string> = []): void {
    this.#receive();
    const now = this.#options.clock.monotonic();
    const activeTargets = [...this.#activeTargets];
    for (const each of activeTargets) this.#endRound(each, now);
    if (this.#targets.length === 0) return;
    this.#ticks += 1;
    for (const each of this.#selectTargets(doubted)) this.#send(each, SMALL_PROBE_BYTES);
    const lossyTargets = activeTargets.filter(({ path }) => path.needsExtraProbes).slice(0, EXTRA_PROBES.peers);
    for (const each of lossyTargets)
      for (let count = 0; count < EXTRA_PROBES.probes; count++) this.#send(each, SMALL_PROBE_BYTES);
    this.#sendMtuProbes(activeTargets);
    for (const each of activeTargets) if (each.path.isIdle) this.#activeTargets.delete(each);
  }

  #endRound(target: ProbeTarget, now: number): void {
    target.path.expire(now);
    this.#uncheckedTargets.add(target);
    if (target.path.hasLosses === this.#lossyTargets.has(target)) return;
    if (!this.#lossyTargets.delete(target)) this.#lossyTargets.add(target);
    this.#lossyPeers = undefined;
  }

  /** Each class has its own limit, so that dead hosts cannot delay the detection of another failure. */
  #selectTargets(doubtedNodes: Iterable<string>): Set<ProbeTarget> {
    const isSilent = ({ path }: ProbeTarget): boolean => path.missedRounds >= SILENT_ROUNDS.usual;
    const unanswered = [...this.#lossyTargets].filter(({ path }) => path.missedRounds > 0);
    const doubted = [...doubtedNodes].flatMap((node) => this.#byNode.get(node) ?? []).filter((each) => !isSilent(each));
    const tickMs = selectInterval(this.#options.clock, TICK_PACE);
    // Resting gossip notices a failure later, so these probes then cover as many peers as the rate allows.
    const regularCount =
      tickMs > TICK_MS
        ? (MAX_PEERS.regular * tickMs) / TICK_MS
        : Math.min(MAX_PEERS.regular, Math.ceil(this.#targets.length / ROUND_TICKS));
    return new Set([
      ...this.#turns.regular.take(this.#targets, regularCount),
      ...this.#turns.doubted.take(doubted, MAX_PEERS.doubted),
      ...unanswered.filter((each) => !isSilent(each)).slice(0, MAX_PEERS.missing),
      ...this.#turns.silent.take(unanswered.filter(isSilent), MAX_PEERS.silent),
    ]);
  }

  #sendMtuProbes(activeTargets: readonly ProbeTarget[]): void {
    const all = this.#targets;
    const regular = this.#ticks % MTU_PROBE_TICKS === 0 ? all[(this.#ticks / MTU_PROBE_TICKS) % all.length] : undefined;
    const unknownMtuTargets = activeTargets.filter(({ path }) => path.needsMtuProbe).slice(0, EXTRA_PROBES.peers);
    for (const each of new Set(regular === undefined ? unknownMtuTargets : [regular, ...unknownMtuTargets])) {
      for (const bytes of each.path.checkedSizes) this.#send(each, bytes);
    }
    for (const each of activeTargets) {
      // Send each size twice so that a random loss does not lower the MTU estimate.
      for (const bytes of each.path.takeSizes()) for (let count = 0; count < 2; count++) this.#send(each, bytes);
    }
  }

  #send(probed: ProbeTarget, bytes: number): void {
    const { peer, path } = probed;
    this.#activeTargets.add(probed);
    const { port, clock } = this.#options;
    const sequence = path.sent(clock.monotonic(), bytes);
    const payload = encodeProbePayload({ session: this.#session, sequence, bytes, at: this.#wallClock.now() });
    // Ignore send errors: the probe times out and counts as lost.
    port.send(peer.endpoint, this.#session & 0xffff, payload, bytes);
  }

  #receive(): void {
    const { port, clock } = this.#options;
    for (const { type, from, content, at } of port.receive()) {
      const target = this.#byEndpoint.get(formatIp(from));
      const payload = decodeProbePayload(content);
      if (target === undefined || payload === undefined) continue;
      this.#uncheckedTargets.add(target);
      if (type === "request") target.path.recordPeerProbe(clock.monotonic(), payload.at - at);
      else if (payload.session === this.#session) {
        target.path.returned(payload, Math.max(0, at - payload.at));
        this.#activeTargets.add(target);
      }
    }
  }
}

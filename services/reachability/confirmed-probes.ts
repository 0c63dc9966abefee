import type { Ip } from "../../lib/address.ts";
import { PROBE_PORTS } from "../../lib/net/probe-ports.ts";
import { confirmPath } from "./confirm.ts";
import type { PathObservation } from "./observation.ts";
import { PathProber, type Peer, SILENT_ROUNDS } from "./prober.ts";
import type { ProbeHost } from "./sockets.ts";
import { SynPort } from "./syn-port.ts";

/** The local end of a set of paths. */
export interface PathSource {
  readonly from: Ip;
  /** The expected path MTU in bytes. */
  readonly full: number;
}

interface OpenProber {
  readonly socket: { close(): void };
  readonly prober: PathProber;
}

/** Pings peers from one local address, and repeats the measurement over TCP for each peer that loses pings. */
export class ConfirmedProbes {
  readonly #host: ProbeHost;
  readonly #portOf: (peer: Ip) => number;
  #pings: (OpenProber & PathSource) | undefined;
  #tcp: OpenProber | undefined;

  /** `portOf` returns a peer's gossip port, which its firewall is the most likely to allow. */
  constructor(host: ProbeHost, portOf: (peer: Ip) => number) {
    this.#host = host;
    this.#portOf = portOf;
  }

  /** Runs one round. Without a source or a socket, no peer is probed. */
  tick(source: PathSource | undefined, peers: readonly Peer[], doubted: Iterable<string>): void {
    if (source?.from.value !== this.#pings?.from.value || source?.full !== this.#pings?.full) this.stop();
    if (source === undefined) return;
    try {
      this.#pings ??= this.#openPings(source);
      this.#pings.prober.setPeers(peers);
      this.#pings.prober.tick(doubted);
      if (this.lossyPeers.length === 0) this.#stopTcp();
      else this.#tcp ??= this.#openTcp(source);
    } catch (error) {
      this.stop();
      throw error;
    }
    this.#tcp?.prober.setPeers(this.lossyPeers);
    this.#tcp?.prober.tick(doubted);
  }

  get lossyPeers(): readonly Peer[] {
    return this.#pings?.prober.lossyPeers ?? [];
  }

  get areAllHealthy(): boolean {
    return this.#pings?.prober.isHealthy ?? true;
  }

  awaitsReplies(): boolean {
    return this.#pings?.prober.awaitsReplies() ?? false;
  }

  isProbed(node: string): boolean {
    return this.#pings?.prober.pathTo(node) !== undefined;
  }

  /** Returns whether a peer's kernel answers either kind of probe, or undefined while that is uncertain. */
  answers(node: string, isDoubted: boolean): boolean | undefined {
    const [pings, tcp] = [this.#pings?.prober.pathTo(node), this.#tcp?.prober.pathTo(node)];
    if (pings?.isAnswering || tcp?.isAnswering) return true;
    if (pings === undefined || tcp === undefined) return undefined;
    const rounds = isDoubted ? SILENT_ROUNDS.doubted : SILENT_ROUNDS.usual;
    // TCP probes start one round after the first lost ping.
    const isSilent = pings.missedRounds >= rounds && tcp.missedRounds >= Math.min(rounds, pings.missedRounds - 1);
    return isSilent ? false : undefined;
  }

  report(): PathObservation[] {
    const tcp = new Map(this.#tcp?.prober.report().map((path) => [path.node, path]));
    return this.#pings?.prober.report().map((path) => confirmPath(path, tcp.get(path.node))) ?? [];
  }

  stop(): void {
    this.#pings?.socket.close();
    this.#pings = undefined;
    this.#stopTcp();
  }

  #openPings({ from, full }: PathSource) {
    const { clock, random } = this.#host;
    const socket = this.#host.openEcho(from);
    return { from, full, socket, prober: new PathProber({ port: socket, clock, random, full }) };
  }

  #openTcp({ from, full }: PathSource): OpenProber {
    const { clock, random } = this.#host;
    const socket = this.#host.openSyn(from, PROBE_PORTS.tunnel);
    const port = new SynPort(socket, clock, this.#portOf);
    return { socket, prober: new PathProber({ port, clock, random, full, isUrgent: true }) };
  }

  #stopTcp(): void {
    this.#tcp?.socket.close();
    this.#tcp = undefined;
  }
}

import type { Config } from "../../agent/config/config.ts";
import { isDcosMode } from "../../agent/config/dcos-mode.ts";
import { DEFAULT_MTU } from "../../cluster/networks/mtu.ts";
import { EchoSocket } from "../../kernel/echo.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { isNoRoute, probe } from "../../kernel/probe.ts";
import { SynSocket } from "../../kernel/syn.ts";
import { equalIp, formatIp, type Ip, parseIp } from "../../lib/address.ts";
import type { Clock } from "../../lib/clock.ts";
import type { PathObservation } from "../observations.ts";
import { confirmPath, needsConfirmation } from "../paths/confirm.ts";
import { PathProber, type Peer } from "../paths/prober.ts";
import { SynPort } from "../paths/syn-port.ts";

interface Host {
  readonly kernel: Kernel;
  readonly clock: Clock;
}

/** Timeout for a connection probe. */
const CONNECT_TIMEOUT_MS = 1000;
/** How long a connection probe result stays valid. */
const RESULT_TTL_MS = 10_000;

/**
 * Returns the size of the largest packet that must pass through the tunnel, in bytes. The MTU of the DC/OS tunnel
 * device leaves no room for encapsulation, so the containers' MTU is the limit in the DC/OS mode.
 */
export function limitProbeSize(config: Pick<Config, "migration_mode" | "overlay_mtu">, linkMtu: number): number {
  return isDcosMode(config) ? Math.min(linkMtu, config.overlay_mtu || DEFAULT_MTU) : linkMtu;
}

/** Pings a set of peers from one local address. */
export class Probes {
  readonly #host: Host;
  #socket: EchoSocket | undefined;
  #prober: PathProber | undefined;
  #socketKey = "";

  constructor(host: Host) {
    this.#host = host;
  }

  /**
   * Sets the peers to ping. `full` is the expected path MTU in bytes. Throws a NetError if `from` is not a local
   * address.
   */
  follow(from: Ip, full: number, peers: readonly Peer[]): void {
    const socketKey = `${formatIp(from)} ${full}`;
    if (socketKey !== this.#socketKey) {
      this.stop();
      const port = this.#host.kernel.enter(() => EchoSocket.open(from));
      this.#socket = port;
      this.#prober = new PathProber({ port, clock: this.#host.clock, random: Math.random, full });
      this.#socketKey = socketKey;
    }
    this.#prober?.setPeers(peers);
  }

  get areAllHealthy(): boolean {
    return this.#prober?.isHealthy ?? true;
  }

  report(): readonly PathObservation[] {
    return this.#prober?.report() ?? [];
  }

  stop(): void {
    this.#prober?.stop();
    this.#socket?.close();
    this.#prober = undefined;
    this.#socket = undefined;
    this.#socketKey = "";
  }
}

/** Connection attempts that distinguish a stopped agent from a firewall. */
export class ConnectionProbes {
  readonly #host: Host;
  readonly #port: number;
  readonly #results = new Map<string, { readonly at: number; readonly result: string }>();
  readonly #running = new Set<string>();

  constructor(host: Host, port: number) {
    this.#host = host;
    this.#port = port;
  }

  /**
   * Returns the latest probe result, if any: `connected`, `no answer` or an errno name. If the result is missing or
   * stale, starts a new probe in the background.
   */
  resultOf(address: string, port = this.#port): string | undefined {
    const cached = this.#results.get(address);
    if (cached === undefined || this.#host.clock.monotonic() - cached.at > RESULT_TTL_MS)
      void this.#runProbe(address, port);
    return cached?.result;
  }

  async #runProbe(address: string, port: number): Promise<void> {
    if (this.#running.has(address)) return;
    this.#running.add(address);
    try {
      const { result } = await probe(this.#host, parseIp(address), port, CONNECT_TIMEOUT_MS);
      this.#results.set(address, {
        at: this.#host.clock.monotonic(),
        result: isNoRoute(result) ? "no answer" : result,
      });
    } catch {
      // The socket could not be created. Another check reports the cause.
    } finally {
      this.#running.delete(address);
    }
  }
}

/** Pings the peers' tunnel endpoints, and repeats the measurement over TCP for each peer whose pings show a problem. */
export class ConfirmedProbes {
  readonly #host: Host;
  readonly #pings: Probes;
  readonly #portOf: (node: string) => number;
  #source: { readonly from: Ip; readonly full: number } | undefined;
  #tcp: { readonly socket: SynSocket; readonly prober: PathProber } | undefined;
  /** The nodes that get TCP probes, by tunnel endpoint. */
  #suspects = new Map<string, string>();

  /** `portOf` returns a node's gossip port, which its firewall is the most likely to allow. */
  constructor(host: Host, portOf: (node: string) => number) {
    this.#host = host;
    this.#pings = new Probes(host);
    this.#portOf = portOf;
  }

  /** Sets the peers, as {@link Probes.follow} does, and starts or stops their TCP probes. Call it periodically. */
  follow(from: Ip, full: number, peers: readonly Peer[]): void {
    if (this.#source !== undefined && (!equalIp(this.#source.from, from) || this.#source.full !== full))
      this.#stopTcp();
    this.#source = { from, full };
    this.#pings.follow(from, full, peers);
    const suspects = this.#pings.areAllHealthy ? [] : this.#pings.report().filter(needsConfirmation);
    this.#suspects = new Map(suspects.map(({ endpoint, node }) => [endpoint, node]));
    if (suspects.length === 0) {
      this.#stopTcp();
      return;
    }
    this.#tcp ??= this.#startTcp(from, full);
    this.#tcp.prober.setPeers(peers.filter(({ endpoint }) => this.#suspects.has(formatIp(endpoint))));
  }

  get areAllHealthy(): boolean {
    return this.#pings.areAllHealthy;
  }

  report(): PathObservation[] {
    const tcp = new Map(this.#tcp?.prober.report().map((path) => [path.node, path]));
    return this.#pings.report().map((path) => confirmPath(path, tcp.get(path.node)));
  }

  stop(): void {
    this.#pings.stop();
    this.#stopTcp();
  }

  #startTcp(from: Ip, full: number) {
    const { kernel, clock } = this.#host;
    const socket = kernel.enter(() => SynSocket.open(from));
    const port = new SynPort(socket, clock, (ip) => this.#portOf(this.#suspects.get(formatIp(ip)) ?? ""));
    return { socket, prober: new PathProber({ port, clock, random: Math.random, full, isUrgent: true }) };
  }

  #stopTcp(): void {
    this.#tcp?.prober.stop();
    this.#tcp?.socket.close();
    this.#tcp = undefined;
  }
}

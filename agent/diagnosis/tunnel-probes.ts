import type { PathObservation } from "../../diagnosis/observations.ts";
import { PathProber, type Peer } from "../../diagnosis/paths/prober.ts";
import type { Config } from "../../host/config.ts";
import { isDcosMode } from "../../host/settings/dcos-mode.ts";
import { EchoSocket } from "../../kernel/echo.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { isNoRoute, probe } from "../../l4lb/probe.ts";
import { formatIp, type Ip, parseIp } from "../../lib/address.ts";
import { systemClock } from "../../lib/clock.ts";
import { DEFAULT_MTU } from "../../overlay/mtu.ts";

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
  readonly #kernel: Kernel;
  #socket: EchoSocket | undefined;
  #prober: PathProber | undefined;
  #socketKey = "";

  constructor(kernel: Kernel) {
    this.#kernel = kernel;
  }

  /**
   * Sets the peers to ping. `full` is the expected path MTU in bytes. Throws a NetError if `from` is not a local
   * address.
   */
  follow(from: Ip, full: number, peers: readonly Peer[]): void {
    const socketKey = `${formatIp(from)} ${full}`;
    if (socketKey !== this.#socketKey) {
      this.stop();
      const port = this.#kernel.enter(() => EchoSocket.open(from));
      this.#socket = port;
      this.#prober = new PathProber({ port, clock: systemClock, random: Math.random, full });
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

/** TCP probes that distinguish a broken path from a host that only drops pings. */
export class ConnectionProbes {
  readonly #kernel: Kernel;
  readonly #port: number;
  readonly #results = new Map<string, { readonly at: number; readonly result: string }>();
  readonly #running = new Set<string>();

  constructor(kernel: Kernel, port: number) {
    this.#kernel = kernel;
    this.#port = port;
  }

  /**
   * Returns the latest probe result, if any: `connected`, `no answer` or an errno name. If the result is missing or
   * stale, starts a new probe in the background.
   */
  resultOf(address: string, port = this.#port): string | undefined {
    const cached = this.#results.get(address);
    if (cached === undefined || systemClock.monotonic() - cached.at > RESULT_TTL_MS) void this.#runProbe(address, port);
    return cached?.result;
  }

  /** Discards the result for every address that is not in `addresses`. */
  keep(addresses: ReadonlySet<string>): void {
    for (const address of this.#results.keys()) if (!addresses.has(address)) this.#results.delete(address);
  }

  async #runProbe(address: string, port: number): Promise<void> {
    if (this.#running.has(address)) return;
    this.#running.add(address);
    try {
      const from = { kernel: this.#kernel, clock: systemClock };
      const { result } = await probe(from, parseIp(address), port, CONNECT_TIMEOUT_MS);
      this.#results.set(address, { at: systemClock.monotonic(), result: isNoRoute(result) ? "no answer" : result });
    } catch {
      // The socket could not be created. Another check reports the cause.
    } finally {
      this.#running.delete(address);
    }
  }
}

/**
 * Combines ping and TCP results so that a host that drops pings is not reported as unreachable. `portOf` returns a
 * node's gossip port, which can differ from this node's port.
 */
export function classifyPaths(
  paths: readonly PathObservation[],
  connections: ConnectionProbes,
  portOf?: (node: string) => number | undefined,
): PathObservation[] {
  const silent = paths.filter(({ silentMs }) => silentMs !== undefined);
  connections.keep(new Set(silent.map(({ endpoint }) => endpoint)));
  return paths.map((path) => {
    if (path.silentMs === undefined) return path;
    const result = connections.resultOf(path.endpoint, portOf?.(path.node));
    // A TCP reset also proves that the tunnel works.
    if (result === "connected" || result === "ECONNREFUSED") return { ...path, dropsPings: true };
    if (result !== undefined) return path;
    const { silentMs: _, ...rest } = path;
    return rest;
  });
}

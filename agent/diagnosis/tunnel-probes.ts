import type { PathSeen } from "../../diagnosis/observations.ts";
import { PathProber, type Peer } from "../../diagnosis/paths/prober.ts";
import { EchoSocket } from "../../kernel/echo.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { isNoRoute, probe } from "../../l4lb/probe.ts";
import { formatIp, type Ip, parseIp } from "../../lib/address.ts";
import { systemClock } from "../../lib/clock.ts";

/** A connection through the tunnel takes this long at most, milliseconds. */
const CONNECT_MS = 1000;
/** What a connection has shown holds for so long, milliseconds. */
const SHOWN_MS = 10_000;

/** Probes from one address of this node to others, while there are any. */
export class Probes {
  readonly #kernel: Kernel;
  #socket: EchoSocket | undefined;
  #prober: PathProber | undefined;
  #place = "";

  constructor(kernel: Kernel) {
    this.#kernel = kernel;
  }

  /** `full`: bytes of the longest packet that should pass. Throws a NetError while this node hasn't the address. */
  follow(from: Ip, full: number, peers: readonly Peer[]): void {
    const place = `${formatIp(from)} ${full}`;
    if (place !== this.#place) {
      this.stop();
      const port = this.#kernel.enter(() => EchoSocket.open(from));
      this.#socket = port;
      this.#prober = new PathProber({ port, clock: systemClock, random: Math.random, full });
      this.#place = place;
    }
    this.#prober?.setPeers(peers);
  }

  get isCalm(): boolean {
    return this.#prober?.isCalm ?? true;
  }

  report(): readonly PathSeen[] {
    return this.#prober?.report() ?? [];
  }

  stop(): void {
    this.#prober?.stop();
    this.#socket?.close();
    this.#prober = undefined;
    this.#socket = undefined;
    this.#place = "";
  }
}

/** What tells a path on which nothing passes from a host that only drops pings: whether connections come through. */
export class Connections {
  readonly #kernel: Kernel;
  readonly #port: number;
  readonly #shown = new Map<string, { readonly at: number; readonly result: string }>();
  readonly #running = new Set<string>();

  constructor(kernel: Kernel, port: number) {
    this.#kernel = kernel;
    this.#port = port;
  }

  /** How it went the last time: `connected`, `no answer` or an errno name; undefined while nothing is known. */
  resultOf(address: string): string | undefined {
    const known = this.#shown.get(address);
    if (known === undefined || systemClock.monotonic() - known.at > SHOWN_MS) void this.#try(address);
    return known?.result;
  }

  /** Forgets all but these. */
  keep(addresses: ReadonlySet<string>): void {
    for (const address of this.#shown.keys()) if (!addresses.has(address)) this.#shown.delete(address);
  }

  async #try(address: string): Promise<void> {
    if (this.#running.has(address)) return;
    this.#running.add(address);
    try {
      const from = { kernel: this.#kernel, clock: systemClock };
      const { result } = await probe(from, parseIp(address), this.#port, CONNECT_MS);
      this.#shown.set(address, { at: systemClock.monotonic(), result: isNoRoute(result) ? "no answer" : result });
    } catch {
      // No socket is to be had: another observation says why.
    } finally {
      this.#running.delete(address);
    }
  }
}

/** What the probes have shown, with pings that are only dropped told from a path that is broken. */
export function judged(paths: readonly PathSeen[], connections: Connections): PathSeen[] {
  const silent = paths.filter(({ silentMs }) => silentMs !== undefined);
  connections.keep(new Set(silent.map(({ endpoint }) => endpoint)));
  return paths.map((path) => {
    if (path.silentMs === undefined) return path;
    const result = connections.resultOf(path.endpoint);
    // A refusal has come through the tunnel, too.
    if (result === "connected" || result === "ECONNREFUSED") return { ...path, hidesPings: true };
    if (result !== undefined) return path;
    const { silentMs: _, ...rest } = path;
    return rest;
  });
}

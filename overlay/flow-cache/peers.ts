import type { Mac } from "../../kernel/kernel.ts";
import type { Clock } from "../../lib/clock.ts";
import { hasErrno } from "../../lib/error.ts";
import { DEADLINE_MS, IDLE_MS } from "./connections.ts";
import { type Datapath, type FlowEvent, MAX_PEERS } from "./kernel/datapath.ts";
import type { Links } from "./links.ts";
import type { Paths } from "./paths.ts";
import { createTraffic, type FlowCacheTotals, type FlowCacheTraffic } from "./report.ts";

export interface PeersOptions {
  readonly paths: Paths;
  readonly clock: Clock;
  readonly totals: FlowCacheTotals;
  /** Returns true while a trace follows the tunnel's packets through netfilter, which cached ones skip. */
  readonly isTracing: () => boolean;
}

interface Cached {
  readonly uplink: number;
  counted: FlowCacheTraffic;
  reportedAt: number;
}

/** The peers with which containers open so many connections that the cache handles the tunnel's headers for them. */
export class Peers {
  readonly #datapath: Datapath;
  readonly #links: Links;
  readonly #options: PeersOptions;
  readonly #byMac = new Map<Mac, Cached>();

  constructor(datapath: Datapath, links: Links, options: PeersOptions) {
    this.#datapath = datapath;
    this.#links = links;
    this.#options = options;
  }

  get size(): number {
    return this.#byMac.size;
  }

  /** Adds or keeps the peer. Returns false if it cannot be cached. */
  admit({ mac, destination }: Extract<FlowEvent, { kind: "peer" }>): boolean {
    const { paths, clock, isTracing } = this.#options;
    const uplink = isTracing() ? undefined : paths.findPeerUplink(destination);
    const known = this.#byMac.get(mac);
    if (known !== undefined && known.uplink === uplink) {
      known.reportedAt = clock.monotonic();
      return true;
    }
    if (known !== undefined) this.#release(mac, known);
    if (uplink === undefined || this.size >= MAX_PEERS || !this.#links.attach(uplink, "uplink")) return false;
    try {
      this.#datapath.renew(DEADLINE_MS);
      this.#datapath.insertPeer(mac);
    } catch (error) {
      if (hasErrno(error, "ENOMEM")) return false;
      throw error;
    }
    this.#byMac.set(mac, { uplink, counted: createTraffic(), reportedAt: clock.monotonic() });
    this.#links.count(uplink, 1);
    return true;
  }

  /** Counts the traffic, and releases the peers that are no longer reported or whose uplink is among `broken`. */
  *sweep(broken: ReadonlySet<number>): Generator<void> {
    const now = this.#options.clock.monotonic();
    for (const [mac, cached] of this.#byMac) {
      if (broken.has(cached.uplink) || now - cached.reportedAt >= IDLE_MS) this.#release(mac, cached);
      else this.#count(mac, cached);
      yield;
    }
  }

  releaseAll(): void {
    for (const [mac, cached] of this.#byMac) this.#release(mac, cached);
  }

  #count(mac: Mac, cached: Cached): void {
    const { traffic } = this.#options.totals;
    const current = this.#datapath.readPeer(mac);
    for (const key of Object.keys(current) as (keyof FlowCacheTraffic)[]) {
      traffic[key] += current[key] - cached.counted[key];
    }
    cached.counted = current;
  }

  #release(mac: Mac, cached: Cached): void {
    this.#count(mac, cached);
    this.#byMac.delete(mac);
    this.#links.count(cached.uplink, -1);
    this.#datapath.deletePeer(mac);
  }
}

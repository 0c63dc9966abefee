import type { AppliedOverlay } from "../../cluster/networks/applied.ts";
import type { Mac } from "../../kernel/kernel.ts";
import { formatIp } from "../../lib/address.ts";
import type { Clock } from "../../lib/clock.ts";
import { type Datapath, MAX_PEERS } from "./kernel/datapath.ts";
import type { Links } from "./links.ts";
import type { Paths } from "./paths.ts";
import { createTraffic, type FlowCacheTotals, type FlowCacheTraffic } from "./report.ts";

const MAX_PEERS_PER_REVIEW = 256;

export interface PeersOptions {
  readonly paths: Paths;
  readonly clock: Clock;
  readonly totals: FlowCacheTotals;
}

interface Cached {
  readonly address: string;
  /** Undefined if the way to the peer cannot carry the cache's packets. */
  readonly uplink: number | undefined;
  counted: FlowCacheTraffic;
}

/** The other nodes, for which the programs add and remove the tunnel's headers. */
export class Peers {
  readonly #datapath: Datapath;
  readonly #links: Links;
  readonly #options: PeersOptions;
  /** In the order of their last review. */
  readonly #byMac = new Map<Mac, Cached>();
  /** The peers whose uplink must be looked up again. */
  readonly #due = new Set<Mac>();
  #followed: AppliedOverlay["cluster"] | undefined;
  #size = 0;

  constructor(datapath: Datapath, links: Links, options: PeersOptions) {
    this.#datapath = datapath;
    this.#links = links;
    this.#options = options;
  }

  get size(): number {
    return this.#size;
  }

  /** Adds and removes peers. A peer's lease follows the kernel's route, so an outdated uplink only costs speed. */
  *follow({ cluster, node }: AppliedOverlay): Generator<void> {
    if (cluster === this.#followed && this.#due.size === 0) return;
    const others = cluster.nodes.filter(({ name, hasLeft }) => name !== node && !hasLeft).slice(0, MAX_PEERS);
    const wanted = new Map(others.map(({ vtep, address }) => [vtep.mac, address]));
    for (const mac of this.#byMac.keys()) if (!wanted.has(mac)) this.#release(mac);
    for (const [mac, ip] of wanted) {
      const [known, address] = [this.#byMac.get(mac), formatIp(ip)];
      if (known?.address === address && !this.#due.has(mac)) continue;
      const uplink = this.#options.paths.findPeerUplink(ip);
      if (known?.address !== address || known.uplink !== uplink) this.#add(mac, address, uplink);
      yield;
    }
    this.#due.clear();
    this.#followed = cluster;
  }

  /** Counts the traffic of some peers in turn, and releases those whose uplink is among `broken`. */
  review(broken: ReadonlySet<number>): void {
    for (const [mac, cached] of [...this.#byMac].slice(0, MAX_PEERS_PER_REVIEW)) {
      this.#count(mac, cached);
      this.#byMac.delete(mac);
      this.#byMac.set(mac, cached);
      this.#due.add(mac);
    }
    for (const [mac, { uplink }] of this.#byMac) if (uplink !== undefined && broken.has(uplink)) this.#release(mac);
  }

  releaseAll(): void {
    for (const mac of this.#byMac.keys()) this.#release(mac);
  }

  #add(mac: Mac, address: string, found: number | undefined): void {
    this.#release(mac);
    const uplink = found !== undefined && this.#links.attach(found, "uplink") ? found : undefined;
    if (uplink !== undefined) {
      this.#datapath.insertPeer(mac);
      this.#links.count(uplink, 1);
      this.#size++;
    }
    this.#byMac.set(mac, { address, uplink, counted: createTraffic() });
  }

  #count(mac: Mac, cached: Cached): void {
    if (cached.uplink === undefined) return;
    const { traffic } = this.#options.totals;
    const current = this.#datapath.readPeer(mac);
    for (const key of Object.keys(current) as (keyof FlowCacheTraffic)[]) {
      traffic[key] += current[key] - cached.counted[key];
    }
    cached.counted = current;
  }

  #release(mac: Mac): void {
    const cached = this.#byMac.get(mac);
    this.#byMac.delete(mac);
    if (cached?.uplink === undefined) return;
    this.#count(mac, cached);
    this.#links.count(cached.uplink, -1);
    this.#datapath.deletePeer(mac);
    this.#size--;
  }
}

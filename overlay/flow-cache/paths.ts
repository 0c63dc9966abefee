import type { Kernel, Link } from "../../kernel/kernel.ts";
import { readBridgeEntry } from "../../kernel/links/state.ts";
import { lookUpRoutes } from "../../kernel/routing/route-lookup.ts";
import { formatIp, type Ip } from "../../lib/address.ts";
import type { Clock } from "../../lib/clock.ts";

/** Long enough for a batch of candidates, and shorter than the interval at which a candidate is reported again. */
const CACHE_MS = 500;
const ETHERNET_ADDRESS = /^(?:[0-9a-f]{2}:){5}[0-9a-f]{2}$/;
/** A packet to a cached peer keeps its inner conntrack entry, which these links could apply to the outer headers. */
const SWITCHES: ReadonlySet<string> = new Set(["bridge", "openvswitch"]);

/** Finds the links of a connection by their indexes. */
export interface Paths {
  /** Returns the host's end of the veth pair of the container that sends from `address` through the link `from`. */
  findContainer(from: number, address: Ip): number | undefined;
  /** Returns the link through which the tunnel reaches the node that has the overlay address `address`. */
  findUplink(address: Ip): number | undefined;
  /** Returns the link that leads to a node's underlay address, if it can carry the packets of a cached peer. */
  findPeerUplink(address: Ip): number | undefined;
}

export interface PathOptions {
  readonly kernel: Kernel;
  readonly clock: Clock;
  /** Returns the underlay address of the node that has this overlay address. */
  readonly findPeer: (address: Ip) => Ip | undefined;
}

/** Uses only the kernel's tables, so it works for the bridges of CNI and Docker alike. */
export class LinuxPaths implements Paths {
  readonly #options: PathOptions;
  readonly #links = new Map<string, number | undefined>();
  readonly #neighbors = new Map<number, ReadonlyMap<string, string>>();
  #clearedAt = 0;

  constructor(options: PathOptions) {
    this.#options = options;
  }

  findContainer(from: number, address: Ip): number | undefined {
    const text = formatIp(address);
    return this.#remember(`${from} ${text}`, () => {
      const { kernel } = this.#options;
      const bridge = kernel.linkAt(from);
      const mac = bridge?.kind === "bridge" ? this.#listNeighbors(bridge).get(text) : undefined;
      const port = mac === undefined ? undefined : kernel.enter(() => readBridgeEntry(from, mac));
      return port !== undefined && kernel.linkAt(port)?.kind === "veth" ? port : undefined;
    });
  }

  findUplink(address: Ip): number | undefined {
    const peer = this.#options.findPeer(address);
    return peer && this.#findRoute(peer);
  }

  #findRoute(peer: Ip): number | undefined {
    const { kernel } = this.#options;
    return this.#remember(formatIp(peer), () => {
      const [route] = kernel.enter(() => lookUpRoutes([{ to: peer }]));
      const link = route && kernel.linkAt(route.link);
      return link !== undefined && !link.loopback && ETHERNET_ADDRESS.test(link.mac) ? link.index : undefined;
    });
  }

  findPeerUplink(address: Ip): number | undefined {
    const uplink = this.#findRoute(address);
    const kind = uplink === undefined ? undefined : this.#options.kernel.linkAt(uplink)?.kind;
    return kind !== undefined && SWITCHES.has(kind) ? undefined : uplink;
  }

  #listNeighbors({ index, name }: Link): ReadonlyMap<string, string> {
    return this.#neighbors.getOrInsertComputed(
      index,
      () => new Map(this.#options.kernel.neighbors(name).map(({ ip, mac }) => [formatIp(ip), mac])),
    );
  }

  #remember(key: string, find: () => number | undefined): number | undefined {
    const now = this.#options.clock.monotonic();
    if (now - this.#clearedAt >= CACHE_MS) {
      this.#links.clear();
      this.#neighbors.clear();
      this.#clearedAt = now;
    }
    return this.#links.getOrInsertComputed(key, find);
  }
}

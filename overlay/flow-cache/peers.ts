import type { AppliedOverlay } from "../../cluster/networks/applied.ts";
import type { Kernel, Link, Mac } from "../../kernel/kernel.ts";
import { lookUpRoutes } from "../../kernel/routing/route-lookup.ts";
import type { Steps } from "../../lib/scheduling/steps.ts";
import type { Datapath } from "./kernel/datapath.ts";
import { MAX_PEERS } from "./kernel/model.ts";
import { createTraffic, type FlowCacheTotals, type FlowCacheTraffic } from "./report.ts";

const PEERS_PER_STEP = 256;
const ETHERNET_ADDRESS = /^(?:[0-9a-f]{2}:){5}[0-9a-f]{2}$/;
/** A packet to a cached peer keeps its inner conntrack entry, which these links could apply to the outer headers. */
const SWITCHES: ReadonlySet<string | undefined> = new Set(["bridge", "openvswitch"]);

type Nodes = AppliedOverlay["cluster"]["nodes"];

/** The other nodes, for which the programs add and remove the VXLAN headers. */
export class Peers {
  readonly #kernel: Kernel;
  readonly #datapath: Datapath;
  readonly #totals: FlowCacheTotals;
  /** The traffic that has been counted, in the order of the last count. */
  readonly #counted = new Map<Mac, FlowCacheTraffic>();
  #followed: { readonly nodes: Nodes; readonly routes: number } | undefined;
  /** The links that need the programs. A peer's lease follows the kernel's route, so a wrong one only costs speed. */
  uplinks: readonly Link[] = [];

  constructor(kernel: Kernel, datapath: Datapath, totals: FlowCacheTotals) {
    this.#kernel = kernel;
    this.#datapath = datapath;
    this.#totals = totals;
  }

  get size(): number {
    return this.#counted.size;
  }

  /** Makes `nodes` the peers. The programs cannot compute the outer UDP checksum that VXLAN needs over IPv6. */
  *follow(nodes: Nodes, self: string): Steps<void> {
    const kernel = this.#kernel;
    const { routes } = kernel.notifications();
    if (nodes === this.#followed?.nodes && routes === this.#followed.routes) return;
    const others = nodes
      .filter(({ name, hasLeft, address }) => name !== self && !hasLeft && address.family === 4)
      .slice(0, MAX_PEERS);
    const wanted = new Set(others.map(({ vtep }) => vtep.mac));
    for (const mac of this.#counted.keys()) if (!wanted.has(mac)) this.#release(mac);
    const links = new Set<number>();
    for (let start = 0; start < others.length; start += PEERS_PER_STEP) {
      const some = others.slice(start, start + PEERS_PER_STEP);
      for (const route of kernel.enter(() => lookUpRoutes(some.map(({ address }) => ({ to: address })))))
        if (route !== undefined) links.add(route.link);
      for (const { vtep } of some.filter((node) => !this.#counted.has(node.vtep.mac))) {
        this.#datapath.insertPeer(vtep.mac);
        this.#counted.set(vtep.mac, createTraffic());
      }
      yield;
    }
    const isSuitable = ({ loopback, mac, kind }: Link) =>
      !loopback && ETHERNET_ADDRESS.test(mac) && !SWITCHES.has(kind);
    this.uplinks = [...links].flatMap((index) => kernel.linkAt(index) ?? []).filter(isSuitable);
    this.#followed = { nodes, routes };
  }

  /** Counts the traffic of some peers in turn. */
  review(): void {
    for (const mac of this.#counted.keys().take(PEERS_PER_STEP).toArray()) this.#count(mac);
  }

  #count(mac: Mac): void {
    const [current, counted = createTraffic()] = [this.#datapath.readPeer(mac), this.#counted.get(mac)];
    for (const key of Object.keys(current) as (keyof FlowCacheTraffic)[])
      this.#totals.traffic[key] += current[key] - counted[key];
    this.#counted.delete(mac);
    this.#counted.set(mac, current);
  }

  #release(mac: Mac): void {
    this.#count(mac);
    this.#counted.delete(mac);
    this.#datapath.deletePeer(mac);
  }
}

import type { HostState } from "../../inventory/reachable.ts";
import type { Ip } from "../../lib/address.ts";
import { memoLast } from "../../lib/collections/memo.ts";
import { ConfirmedProbes, type PathSource } from "./confirmed-probes.ts";
import type { Peer } from "./prober.ts";
import type { ProbeHost } from "./sockets.ts";

/** Underlay probes test only reachability, so they stay within the smallest MTU. */
const UNDERLAY_BYTES = 576;

export interface PeerHost {
  readonly name: string;
  /** The IPv4 addresses of the tunnel endpoint and of the host. */
  readonly tunnel: Ip | undefined;
  readonly underlay: Ip | undefined;
  readonly gossipPort: number;
  /** `dead` means unreachable by gossip. A `removed` node is not probed, because its answers would be misleading. */
  readonly status: "alive" | "dead" | "removed";
}

export interface HostsInput {
  /** By node ID. The map keeps its identity until it changes. */
  readonly peers: ReadonlyMap<string, PeerHost>;
  /** The local ends of the paths, if they exist. */
  readonly tunnel: PathSource | undefined;
  readonly underlay: Ip | undefined;
  /** Live nodes that may have failed, according to gossip. */
  readonly suspects: Iterable<string>;
  /** Returns false if a node's agent is absent, or has returned and its new facts have not arrived. */
  readonly isCurrent: (node: string) => boolean;
}

/** A path's verdict, `pending` while the probes have none, or `none` if the path cannot be probed. */
type Evidence = boolean | "pending" | "none";

/**
 * Decides from probes whether each peer's host serves its tasks. The tunnel is always probed. The underlay is probed
 * only if the tunnel loses probes or does not exist.
 */
export class HostProbes {
  readonly tunnel: ConfirmedProbes;
  readonly #underlay: ConfirmedProbes;
  readonly #onError: (error: unknown) => void;
  /** Undefined for a host that cannot be probed. */
  readonly #states: Map<string, HostState | undefined>;
  readonly #watched = new Set<string>();
  #index = indexPeers(new Map());
  readonly #listUnderlayPeers = memoLast(listUnderlayPeers);

  /** `saved` has the states from the previous run of the agent, which apply until the probes have a result. */
  constructor(host: ProbeHost, saved: Iterable<readonly [string, HostState]>, onError: (error: unknown) => void) {
    const portOf = (ip: Ip): number => this.#index.ports.get(ip.value) ?? 0;
    this.tunnel = new ConfirmedProbes(host, portOf);
    this.#underlay = new ConfirmedProbes(host, portOf);
    this.#states = new Map(saved);
    this.#onError = onError;
  }

  /** The nodes whose agent is absent or whose host does not fully serve. */
  get watched(): ReadonlySet<string> {
    return this.#watched;
  }

  /** Returns true if a host is watched, or has not answered the last round. */
  isUncertain(): boolean {
    return this.#watched.size > 0 || this.tunnel.awaitsReplies() || this.#underlay.awaitsReplies();
  }

  stateOf(node: string): HostState | undefined {
    return this.#states.get(node);
  }

  /** Runs one round of probes, and returns the nodes whose state may have changed. */
  tick({ peers, tunnel, underlay, suspects, isCurrent }: HostsInput): Set<string> {
    const isNew = peers !== this.#index.peers;
    if (isNew) this.#index = indexPeers(peers);
    const doubted = new Set([...this.#index.dead, ...suspects]);
    const urgent = doubted.union(this.#watched);
    const { tunnelPeers } = this.#index;
    this.#probe(() => this.tunnel.tick(tunnel, tunnelPeers, urgent));
    const hasTunnel = this.tunnel.isProbed(tunnelPeers[0]?.node ?? "");
    const others = this.#listUnderlayPeers(this.#index, hasTunnel ? this.tunnel.lossyPeers : tunnelPeers);
    const source = underlay === undefined || others.length === 0 ? undefined : { from: underlay, full: UNDERLAY_BYTES };
    this.#probe(() => this.#underlay.tick(source, others, urgent));

    const lossy = [...this.tunnel.lossyPeers, ...this.#underlay.lossyPeers].map(({ node }) => node);
    const nodes = new Set(isNew ? [...this.#states.keys(), ...peers.keys()] : [...urgent, ...lossy]);
    for (const node of nodes) this.#update(node, doubted.has(node), isCurrent(node));
    return nodes;
  }

  stop(): void {
    this.tunnel.stop();
    this.#underlay.stop();
  }

  #probe(tick: () => void): void {
    try {
      tick();
    } catch (error) {
      this.#onError(error);
    }
  }

  #update(node: string, isDoubted: boolean, isCurrent: boolean): void {
    const peer = this.#index.peers.get(node);
    if (peer === undefined) {
      this.#watched.delete(node);
      this.#states.delete(node);
      return;
    }
    const read = (probes: ConfirmedProbes): Evidence =>
      probes.isProbed(node) ? (probes.answers(node, isDoubted) ?? "pending") : "none";
    const before = this.#states.get(node) ?? (isCurrent ? "serving" : "silent");
    const state = decideState(peer, before, { isCurrent, isDoubted }, read(this.tunnel), read(this.#underlay));
    this.#states.set(node, state);
    if (peer.status === "removed" || (isCurrent && (state ?? "serving") === "serving")) this.#watched.delete(node);
    else this.#watched.add(node);
  }
}

function decideState(
  { status }: PeerHost,
  before: HostState,
  { isCurrent, isDoubted }: Readonly<Record<"isCurrent" | "isDoubted", boolean>>,
  tunnel: Evidence,
  underlay: Evidence,
): HostState | undefined {
  if (status === "removed") return "silent";
  if (tunnel === "none" && underlay === "none") return undefined;
  // An agent that returns after a reboot restores the tunnel before its new facts replace the old tasks.
  if (tunnel === "pending" || (status === "alive" && !isCurrent && before !== "serving")) return before;
  if (tunnel === true) return "serving";
  // A host can reboot before gossip has given up on its agent.
  if (underlay === false || (before === "silent" && isCurrent && isDoubted)) return "silent";
  if (tunnel === false) return underlay === true || (isCurrent && before !== "silent") ? "host-only" : "silent";
  if (underlay === "pending") return before;
  // Without a tunnel, an outage looks like a reboot. The tasks must then answer themselves.
  return isCurrent || before === "serving" ? "serving" : "host-only";
}

function indexPeers(peers: HostsInput["peers"]) {
  const probed = [...peers].filter(([, { status }]) => status !== "removed");
  const list = (path: "tunnel" | "underlay"): Peer[] =>
    probed.flatMap(([node, { name, [path]: endpoint }]) => (endpoint === undefined ? [] : { node, name, endpoint }));
  const [tunnelPeers, underlayPeers] = [list("tunnel"), list("underlay")];
  return {
    peers,
    tunnelPeers,
    underlayPeers: new Map(underlayPeers.map((peer) => [peer.node, peer])),
    withoutTunnel: underlayPeers.filter(({ node }) => peers.get(node)?.tunnel === undefined),
    dead: probed.flatMap(([node, { status }]) => (status === "dead" ? node : [])),
    ports: new Map(
      [...tunnelPeers, ...underlayPeers].map(({ node, endpoint }) => [endpoint.value, peers.get(node)?.gossipPort]),
    ),
  };
}

function listUnderlayPeers(index: ReturnType<typeof indexPeers>, unconfirmed: readonly Peer[]): readonly Peer[] {
  return [...index.withoutTunnel, ...unconfirmed.flatMap(({ node }) => index.underlayPeers.get(node) ?? [])];
}

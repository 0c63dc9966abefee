import type { AppliedOverlay } from "../../cluster/networks/applied.ts";
import { isTracing } from "../../kernel/changes.ts";
import type { Tuple } from "../../kernel/conntrack/linux.ts";
import type { Link } from "../../kernel/kernel.ts";
import { forgetConnections } from "../../kernel/packet-path/conntrack/adopt.ts";
import { ipBytes, parseIp } from "../../lib/address.ts";
import type { Steps } from "../../lib/scheduling/steps.ts";
import { Connections, type ConnectionsOptions } from "./connections.ts";
import { Edges, type EdgesOptions } from "./edges.ts";
import type { Datapath } from "./kernel/datapath.ts";
import { readLinks, type StoredEdge } from "./kernel/edges/table.ts";
import type { CachedLink } from "./kernel/model.ts";
import { Links } from "./links.ts";
import { Peers } from "./peers.ts";
import type { Survey } from "./sites/survey.ts";

/** The programs stop this long after the last examination, which limits how long a hung agent misses a rule. */
const DEADLINE_MS = 3000;
/** The interval of the counts, and the shorter one while the flows could fill their map. */
const SWEEP_MS = { usual: 10_000, crowded: 2000 } as const;
const CROWDED_FLOWS = 16_384;
const MAX_EVENTS_PER_PASS = 1024;
const MAX_ATTACHMENTS_PER_PASS = 8;
/** An attachment holds up the kernel's other link changes, so it waits this long while containers keep starting. */
const MAX_ATTACHMENT_DELAY_MS = 10_000;
const QUIET_MS = 400;
const NO_NODES: AppliedOverlay["cluster"]["nodes"] = [];

export interface SessionOptions extends ConnectionsOptions, EdgesOptions {}

/** Keeps the maps and attachments of one data path. Its generators must not overlap. */
export class Session {
  readonly datapath: Datapath;
  readonly connections: Connections;
  readonly peers: Peers;
  readonly #options: SessionOptions;
  readonly #edges: Edges;
  readonly #links: Links;
  readonly #installed = new Map<number, CachedLink>();
  /** The times at which the ports that await their programs have appeared. */
  #waiting = new Map<number, number>();
  #applied: Survey | undefined;
  #sweepAt: number;

  constructor(datapath: Datapath, options: SessionOptions) {
    this.datapath = datapath;
    this.#options = options;
    this.#edges = new Edges([datapath.edges[4], datapath.edges[6]], options);
    this.#links = new Links(options.kernel, datapath);
    this.connections = new Connections(datapath, options);
    this.peers = new Peers(options.kernel, datapath, options.totals);
    this.#sweepAt = options.clock.monotonic() + SWEEP_MS.usual;
  }

  /** Returns true if the programs take the port's packets. */
  has(port: number): boolean {
    return this.#installed.has(port);
  }

  /** Applies a survey, and lets the programs work for another while. */
  *follow(overlay: AppliedOverlay, survey: Survey): Steps<void> {
    const { clock } = this.#options;
    const isNew = survey !== this.#applied || this.#waiting.size > 0;
    if (isNew) yield* this.#install(survey);
    this.datapath.terms.grant(
      DEADLINE_MS,
      this.#installed.size === 0 || isTracing() ? 0 : survey.generation,
      isTracing(),
    );
    yield* this.#handleEvents();
    yield* this.connections.sweep();
    const { uplinks } = this.peers;
    yield* this.peers.follow(survey.allowsPeers ? overlay.cluster.nodes : NO_NODES, overlay.node);
    if (isNew || uplinks !== this.peers.uplinks) {
      for (const uplink of this.peers.uplinks) this.#links.attach(uplink, "uplink");
      const ports = survey.sites.flatMap((site) => site.ports);
      this.#links.keepOnly(new Set([...survey.tunnels, ...ports, ...this.peers.uplinks].map(({ index }) => index)));
    }
    this.#applied = survey;
    if (clock.monotonic() < this.#sweepAt) return;
    // A sweep changes no verdict, and an idle connection needs its last lease for an RST.
    const flows = yield* this.#whilePaused(this.#edges.sweep(), false);
    this.#sweepAt = clock.monotonic() + (flows > CROWDED_FLOWS ? SWEEP_MS.crowded : SWEEP_MS.usual);
  }

  /** Looks for changes that the kernel does not announce. The next {@link follow} repairs them. */
  review(): void {
    this.#links.review();
    this.peers.review();
    this.#applied = undefined;
  }

  /** Makes nftables judge the edges of these addresses again. By default, that is all edges. */
  retire(addresses?: ReadonlySet<string>): Steps<void> {
    const changed = addresses && new Set(addresses.values().map((address) => ipBytes(parseIp(address)).toHex()));
    const isAffected = (edge: StoredEdge): boolean =>
      changed === undefined || edge.ends.some((end) => changed.has(end));
    return this.#whilePaused(this.#edges.retire(isAffected));
  }

  /** Returns true if a flow on an edge has this tuple in the direction from its client. */
  carries(tuple: Tuple): boolean {
    return this.datapath.edges[tuple.source.family].hasFlow(tuple);
  }

  /** Returns all traffic to the kernel. The programs stay attached. */
  *release(): Steps<void> {
    this.datapath.terms.grant(DEADLINE_MS, 0);
    yield* this.retire();
    this.datapath.terms.grant(0, 0);
    yield* this.connections.releaseAll();
    yield* this.peers.follow(NO_NODES, "");
  }

  *#install({ sites, tunnels }: Survey): Steps<void> {
    const wanted = new Map<number, CachedLink>();
    const open = sites.filter(({ obstacle }) => obstacle === undefined);
    // A flow needs the programs in both directions, and a peer chooses the tunnel for its packets.
    const hasTunnels = open.length > 0 && tunnels.every((tunnel) => this.#links.attach(tunnel, roleOf(tunnel)));
    for (const tunnel of hasTunnels ? tunnels : [])
      wanted.set(tunnel.index, { role: roleOf(tunnel), bridge: tunnel.index, bridgeMac: tunnel.mac });
    const ready = this.#selectReady(open.flatMap(({ ports }) => ports.map(({ index }) => index)));
    for (const { ports, ranges, guard, allowsLeases } of open) {
      for (const port of ports.filter(({ index }) => ready.has(index))) {
        const { bridge, containerMac } = port;
        const entry = { bridge: bridge.index, bridgeMac: bridge.mac, containerMac, ranges, guard, allowsLeases };
        if (this.#links.attach(port, "port")) wanted.set(port.index, { role: "port", ...entry });
        yield;
      }
    }
    const outdated = new Map([...this.#installed].filter(([index, link]) => !Bun.deepEquals(link, wanted.get(index))));
    if (outdated.size > 0) yield* this.#whilePaused(this.#remove(outdated, hasTunnels));
    for (const [index, link] of wanted) {
      if (!this.#installed.has(index)) this.datapath.setLink(index, link);
      this.#installed.set(index, link);
    }
  }

  /** Returns the ports that have their programs or can get them now. */
  #selectReady(ports: readonly number[]): Set<number> {
    const now = this.#options.clock.monotonic();
    const waiting = ports.filter((index) => this.#links.isNew(index));
    const times = waiting.map((index) => this.#waiting.get(index) ?? now);
    const isDue = now - Math.max(...times) >= QUIET_MS || now - Math.min(...times) >= MAX_ATTACHMENT_DELAY_MS;
    const later = waiting
      .map((index, at) => [index, times[at] ?? now] as const)
      .slice(isDue ? MAX_ATTACHMENTS_PER_PASS : 0);
    this.#waiting = new Map(later);
    return new Set(ports.filter((index) => !this.#waiting.has(index)));
  }

  *#remove(outdated: ReadonlyMap<number, CachedLink>, hasTunnels: boolean): Steps<void> {
    yield* this.#edges.retire((edge) =>
      readLinks(edge).some((link) => (link === 0 ? !hasTunnels : outdated.has(link))),
    );
    for (const index of outdated.keys()) {
      this.datapath.setLink(index, undefined);
      this.#installed.delete(index);
    }
    this.datapath.terms.revoke();
  }

  *#handleEvents(): Steps<void> {
    const events = this.datapath.takeEvents(MAX_EVENTS_PER_PASS);
    // A flow that has returned to the kernel since its event needs its entry.
    const learned = events.flatMap((event) =>
      event.kind === "learned" && this.carries(event.tuple) ? event.tuple : [],
    );
    if (learned.length > 0) this.#options.kernel.enter(() => forgetConnections(learned));
    for (const event of events) {
      if (event.kind === "ended") this.connections.end(event.id, event.reason);
      if (event.kind === "busy") this.connections.admit(event.tuple, event.isSenderLocal);
      yield;
    }
  }

  *#whilePaused<T>(steps: Steps<T>, revokes = true): Steps<T> {
    const resume = this.datapath.terms.pause(revokes);
    try {
      return yield* steps;
    } finally {
      resume();
    }
  }
}

function roleOf({ kind }: Link): "vxlan" | "wireguard" {
  return kind === "vxlan" ? "vxlan" : "wireguard";
}

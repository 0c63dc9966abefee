import type { AppliedOverlay } from "../../../cluster/networks/applied.ts";
import { tupleKey } from "../../../kernel/conntrack/linux.ts";
import { equalData } from "../../../lib/collections/equal-data.ts";
import { messageOf } from "../../../lib/error.ts";
import type { Log } from "../../../lib/log.ts";
import { type Controller, startController } from "../../../lib/scheduling/controller.ts";
import { runSliced } from "../../../lib/scheduling/time-slice.ts";
import { DEADLINE_MS } from "../connections.ts";
import type { Datapath, ShortcutEdge, ShortcutLink, Tuple } from "../kernel/datapath.ts";
import type { Links } from "../links.ts";
import { Peers, type PeersOptions } from "../peers.ts";
import type { ShortcutReport } from "../report.ts";
import { listSiteLinks, type Site, type Surveyor } from "./survey.ts";

/** The interval at which the agent looks for new rules and containers, while it is active and at rest. */
export const POLL_MS = [500, 1000] as const;
/** The shortcut ends this long after the last look, so a dead or hung agent cannot miss a new rule for longer. */
export const ROUTE_MS = 3000;
/** The interval of the counts, and of the checks for changes of traffic control, which the kernel does not announce. */
export const REVIEW_MS = 10_000;
const MIN_GAP_MS = 100;
/** Each attachment blocks until the kernel's readers have left the link's previous programs. */
const MAX_ATTACHMENTS_PER_PASS = 8;
const STOPPED = "the shortcut is stopping";
const TRACING = "a trace is capturing packets";

export interface ShortcutOptions extends PeersOptions {
  readonly log: Log;
  readonly surveyor: Surveyor;
  readonly readOverlay: () => AppliedOverlay | undefined;
  /** Returns the reason why another feature of the agent needs all packets at once, if there is one. */
  readonly findOwnNeed: () => string | undefined;
  /** Returns true while a trace follows packets through netfilter. */
  readonly isTracing: () => boolean;
  readonly hasIpsec: () => boolean;
  /** Gives conntrack the connections whose direction the sockets on these sites show. */
  readonly adopt: (sites: readonly Site[]) => Promise<unknown>;
  /** Gives conntrack these UDP flows, in place of any entry that it has for them. */
  readonly adoptUdpFlows: (flows: readonly Tuple[]) => void;
  readonly countEdge: (edge: ShortcutEdge) => void;
  /** Makes the flow cache check its own conditions. */
  readonly onSweep: () => void;
  readonly onActivityChange: () => void;
  readonly onError: (error: unknown) => void;
}

/** Keeps the peers, and lets each network's packets skip netfilter while no rule concerns them. */
export class Shortcut {
  readonly #datapath: Datapath;
  readonly #tunnel: number;
  readonly #links: Links;
  readonly #options: ShortcutOptions;
  readonly #peers: Peers;
  readonly #controller: Controller;
  /** The entries in the kernel, and the ports among them. */
  readonly #installed = new Map<number, ShortcutLink>();
  readonly #ports = new Set<number>();
  #found: { readonly overlay: AppliedOverlay; readonly revision: number; readonly sites: Site[] } | undefined;
  #examined: { readonly of: Site[]; readonly generation: number; readonly sites: Site[] } | undefined;
  /** The sites as they are in effect. */
  #sites: readonly Site[] = [];
  #reported: unknown;
  #hasMorePorts = false;
  #reviewedAt: number;
  /** The end of the last grant, in monotonic time. Only an examination extends it. */
  #routesUntil = 0;
  #isClosed = false;

  constructor(datapath: Datapath, tunnel: number, links: Links, options: ShortcutOptions) {
    this.#datapath = datapath;
    this.#tunnel = tunnel;
    this.#links = links;
    this.#options = options;
    this.#peers = new Peers(datapath, links, options);
    this.#reviewedAt = options.clock.monotonic();
    this.#controller = startController(options.clock, {
      name: "shortcut",
      run: () => this.#run().catch((error: unknown) => this.#isClosed || options.onError(error)),
      pace: POLL_MS,
      minGapMs: MIN_GAP_MS,
    });
  }

  get peers(): number {
    return this.#peers.size;
  }

  report(): ShortcutReport {
    const { open = [], closed = [] } = Object.groupBy(this.#sites, ({ obstacle }) => (obstacle ? "closed" : "open"));
    return {
      state: open.length > 0 ? "active" : closed.length > 0 ? "suspended" : "idle",
      networks: open.map(({ name }) => name),
      excluded: closed.map(({ name, obstacle = "" }) => ({ network: name, reason: obstacle })),
    };
  }

  /** Follows a change by the agent. If that change needs all packets, the shortcut ends before this call returns. */
  followChange(): void {
    const obstacle = this.#findUrgentObstacle();
    if (obstacle !== undefined) {
      this.#exclude(this.#sites.map((site) => ({ ...site, obstacle })));
      this.#grant();
    }
    this.#controller.request();
  }

  /** With `handsOver`, first gives the open connections to conntrack. */
  async close(handsOver: boolean): Promise<void> {
    this.#isClosed = true;
    if (!handsOver) this.#datapath.shortcut.stop();
    await this.#controller.stop();
    if (handsOver) await this.#handOver(this.#sites.filter(isOpen));
    this.#exclude(this.#sites.map((site) => ({ ...site, obstacle: STOPPED })));
    this.#datapath.shortcut.stop();
    this.#count();
    this.#peers.releaseAll();
  }

  async #run(): Promise<void> {
    const { clock, readOverlay, hasIpsec, onSweep, onActivityChange } = this.#options;
    const overlay = readOverlay();
    if (overlay === undefined) return;
    if (hasIpsec()) return onSweep();
    if (clock.monotonic() - this.#reviewedAt >= REVIEW_MS) this.#review();
    const examined = await this.#examine(overlay);
    if (this.#isClosed) return;
    if (examined !== undefined) await this.#apply(examined.sites);
    if (this.#isClosed) return;
    this.#grant(examined?.generation);
    await this.#slice(this.#peers.follow(overlay));
    if (this.#hasMorePorts || examined === undefined) this.#controller.request();
    const reported = [this.report(), this.peers];
    if (!equalData(reported, this.#reported)) onActivityChange();
    this.#reported = reported;
  }

  /** Returns undefined if the ruleset has changed during the examination. */
  async #examine(overlay: AppliedOverlay): Promise<{ generation: number; sites: readonly Site[] } | undefined> {
    const { surveyor } = this.#options;
    const revision = surveyor.readRevision();
    if (this.#found?.overlay !== overlay || this.#found.revision !== revision)
      this.#found = { overlay, revision, sites: (await this.#slice(surveyor.findSites(overlay, this.#tunnel))) ?? [] };
    const of = this.#found.sites;
    const generation = surveyor.readGeneration();
    const obstacle = this.#findUrgentObstacle() ?? surveyor.findUnannouncedObstacle();
    if (obstacle !== undefined) return { generation, sites: of.map((site) => ({ ...site, obstacle })) };
    const known = this.#examined?.generation === generation ? this.#examined : undefined;
    if (known?.of === of) return known;
    try {
      // A review usually finds the same sites. The copy makes the caller install their links again.
      const isSame = known !== undefined && Bun.deepEquals(known.of, of);
      const sites = isSame ? [...known.sites] : await this.#slice(surveyor.examineRules(of));
      this.#examined = { of, generation, sites: sites ?? [] };
    } catch (error) {
      // A transaction can delete a chain or a set between two requests.
      if (surveyor.readGeneration() === generation) throw error;
      return undefined;
    }
    return this.#examined;
  }

  async #apply(sites: readonly Site[]): Promise<void> {
    if (sites === this.#sites && !this.#hasMorePorts) return;
    await this.#handOver(this.#listLost(sites));
    if (this.#isClosed) return;
    // An urgent obstacle can have appeared since the examination.
    const obstacle = this.#findUrgentObstacle();
    this.#exclude(obstacle === undefined ? sites : sites.map((site) => ({ ...site, obstacle })));
    await this.#slice(this.#add());
  }

  #listLost(next: readonly Site[]): Site[] {
    const excluded = new Set(next.flatMap((site) => (isOpen(site) ? [] : site.name)));
    return this.#sites.filter((site) => isOpen(site) && excluded.has(site.name));
  }

  /** Makes `sites` the current ones, and removes all that they no longer allow. */
  #exclude(sites: readonly Site[]): void {
    const lost = this.#listLost(sites);
    this.#sites = sites;
    const wanted = new Map(sites.filter(isOpen).flatMap(listSiteLinks));
    const outdated = [...this.#installed].filter(([index, link]) => !Bun.deepEquals(link, wanted.get(index)));
    if (outdated.length === 0) return;
    // The records stay until no packet takes the shortcut, because a server's packet would recreate one in reverse.
    const adopted = this.#adoptUdpFlows(lost, "keep", []);
    for (const [index] of outdated) this.#remove(index);
    this.#datapath.revoke();
    // A flow that has started meanwhile may already have a reversed entry.
    this.#adoptUdpFlows(lost, "remove", adopted);
    // The port of an excluded network keeps its programs for a while, because many obstacles are brief.
    const present = new Set(sites.flatMap((site) => site.ports.map(({ index }) => index)));
    for (const [index] of outdated) if (!present.has(index)) this.#links.detach(index);
  }

  /** A server's socket does not show a UDP flow, whose next sender would become its client. */
  #adoptUdpFlows(sites: readonly Site[], records: "keep" | "remove", except: readonly Tuple[]): Tuple[] {
    if (sites.length === 0) return [];
    try {
      const [ranges, known] = [sites.flatMap((site) => site.ranges), new Set(except.map(tupleKey))];
      const flows = this.#datapath.shortcut.readUdpFlows(ranges, records).filter((flow) => !known.has(tupleKey(flow)));
      this.#options.adoptUdpFlows(flows);
      return flows;
    } catch (error) {
      this.#warnOfAdoption(error);
      return [];
    }
  }

  #warnOfAdoption(error: unknown): void {
    this.#options.log.warn("cannot track the connections that leave the shortcut", { problem: messageOf(error) });
  }

  *#add(): Generator<void> {
    const sites = this.#sites;
    const ports = new Set(sites.flatMap((site) => site.ports.map(({ index }) => index)));
    let attachments = 0;
    this.#hasMorePorts = false;
    for (const [index, link] of sites.filter(isOpen).flatMap(listSiteLinks)) {
      if (sites !== this.#sites) return;
      if (this.#installed.has(index)) continue;
      if (ports.has(index)) {
        this.#hasMorePorts = attachments === MAX_ATTACHMENTS_PER_PASS;
        if (this.#hasMorePorts) return;
        // A port with a bandwidth limit, for example, keeps the kernel's path.
        if (!this.#links.attach(index, "container")) continue;
        attachments++;
        this.#links.count(index, 1);
        this.#ports.add(index);
      }
      this.#datapath.shortcut.setLink(index, link);
      this.#installed.set(index, link);
      yield;
    }
  }

  #remove(index: number): void {
    this.#datapath.shortcut.deleteLink(index);
    this.#installed.delete(index);
    if (this.#ports.delete(index)) this.#links.count(index, -1);
  }

  /**
   * A stateful firewall would drop the next packet of an unknown connection if its server sent it. Nothing renews the
   * terms meanwhile, which limits the time for which the new rule has to wait. An urgent obstacle skips this step,
   * because a policy adopts the connections itself.
   */
  async #handOver(sites: readonly Site[]): Promise<void> {
    if (sites.length === 0) return;
    this.#grant();
    await this.#options.adopt(sites).catch((error: unknown) => this.#warnOfAdoption(error));
  }

  /** Without the generation of the examined ruleset, new TCP connections take the kernel's path. */
  #grant(ruleset?: number): void {
    const { isTracing } = this.#options;
    const isOpenNow = this.#sites.some(isOpen);
    if (ruleset !== undefined) this.#routesUntil = this.#options.clock.monotonic() + ROUTE_MS;
    const routeMs = isOpenNow ? Math.max(0, this.#routesUntil - this.#options.clock.monotonic()) : 0;
    this.#datapath.renew(DEADLINE_MS);
    this.#datapath.shortcut.setTerms({ routeMs, ruleset, pausesPeers: isTracing() });
  }

  #findUrgentObstacle(): string | undefined {
    return this.#options.isTracing() ? TRACING : this.#options.findOwnNeed();
  }

  /** Reads the counts, and makes the next examination read the links again. */
  #review(): void {
    this.#reviewedAt = this.#options.clock.monotonic();
    this.#found = undefined;
    this.#options.onSweep();
    this.#count();
    const broken = this.#links.findBroken();
    this.#peers.review(broken);
    for (const link of broken) {
      this.#remove(link);
      this.#links.detach(link);
    }
    this.#links.detachIdle();
  }

  #count(): void {
    for (const edge of this.#datapath.shortcut.takeEdges()) this.#options.countEdge(edge);
  }

  /** Runs the steps in time slices. Abandons them and returns undefined once the shortcut is closed. */
  #slice<T>(steps: Generator<void, T>): Promise<T | undefined> {
    const next = () => (this.#isClosed ? (steps as Generator<void, T | undefined>).return(undefined) : steps.next());
    return runSliced<T | undefined>({ next }, this.#options.clock);
  }
}

function isOpen({ obstacle }: Site): boolean {
  return obstacle === undefined;
}

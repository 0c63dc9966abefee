import { randomInt } from "node:crypto";
import { release } from "node:os";
import { removeUnused } from "../../../agent/cleanup/resource.ts";
import { clusterFeature } from "../../../agent/cluster/feature.ts";
import type { FeatureContext, RunningFeature } from "../../../agent/feature.ts";
import type { SlotValues } from "../../../agent/http/state-slot.ts";
import { listDeparted } from "../../../cluster/definition/contacts.ts";
import type { KnownMember } from "../../../cluster/membership/member.ts";
import type { AppliedOverlay } from "../../../cluster/networks/applied.ts";
import type { Cluster, ClusterNode } from "../../../cluster/networks/cluster.ts";
import type { ClusterSource } from "../../../cluster/source.ts";
import type { Route } from "../../../kernel/kernel.ts";
import { formatIp, parseIp } from "../../../lib/address.ts";
import type { Cancel } from "../../../lib/clock.ts";
import { sameItems } from "../../../lib/collections/memo.ts";
import { profileOf } from "../../../lib/dcos/profile.ts";
import { hasErrno, messageOf, NetError } from "../../../lib/error.ts";
import { isReleaseAtLeast } from "../../../lib/host/kernel-release.ts";
import { truncateList } from "../../../lib/log.ts";
import { startTimer } from "../../../lib/scheduling/controller.ts";
import { TRAFFIC_SINK } from "../../agent/inputs.ts";
import { MIN_CANARY_KERNEL } from "../../canary.ts";
import { encryptionFeature } from "../../encryption/agent/feature.ts";
import type { Announcement, DirectPath } from "../paths.ts";
import { nameRange } from "../ranges.ts";
import { type DirectReport, summarizePeers } from "../report.ts";
import { buildPathRoutes, buildRangeObjects, NO_OBJECTS, planDirectObjects, readDirectObjects } from "../routes.ts";
import { type PathState, PROBE_INTERVAL_MS, ProbeSession } from "../session.ts";
import { ProbeEndpoint } from "./endpoint.ts";
import { type DirectPlan, hasStrictFilter, planDirectRouting, planNothing } from "./plan.ts";
import { listDirectResources } from "./resources.ts";
import { DIRECT_ROUTING } from "./state.ts";

const OPERATION = "set up direct routing";
const IMPACT = "traffic between containers stays in the tunnel";
const RETRY_TICKS = 5;
/** Routes must also be repaired while the passes of the overlay fail. */
const RESYNC_TICKS = 30;
const MAX_LOGGED = 20;
const NOT_SET_UP = "the overlay is not set up yet";
const REASONS: Readonly<Record<PathState, string | undefined>> = {
  starting: "the first probes are under way",
  silent: "no probe arrives; the underlay or a firewall drops container addresses, or that agent is stopped",
  "one-way": "probes arrive from there, but those of this node are lost",
  holding: "the probes succeed, but have failed recently",
  direct: undefined,
};

interface Peer {
  readonly path: DirectPath;
  readonly session: ProbeSession;
  /** The state that the routes and the report reflect. */
  state: PathState;
  /** Set if the kernel refused a route of the path. Its probes would then take the tunnel, so none are sent. */
  refusal: string | undefined;
}

/** Probes the direct paths to the peers, and keeps a route for each path that works. */
export class DirectRouter implements RunningFeature {
  readonly state: SlotValues = DIRECT_ROUTING.provide(() => this);
  readonly #context: FeatureContext;
  readonly #source: ClusterSource;
  readonly #probeAddresses: Set<string>;
  readonly #unsubscribe: Cancel;
  /** By link name. */
  readonly #endpoints = new Map<string, ProbeEndpoint>();
  /** By the key of the path. */
  #peers = new Map<string, Peer>();
  #plan: DirectPlan = planNothing(NOT_SET_UP);
  #applied: AppliedOverlay | undefined;
  #cluster: Cluster | undefined;
  /** The member list at the last check for departures. Its identity changes with any member. */
  #members: Iterable<KnownMember> | undefined;
  /** The cluster's nodes, except those that have left. */
  #nodes: readonly ClusterNode[] = [];
  #wasEncrypted = false;
  #stopTicking: Cancel | undefined;
  /** The number of ticks until the next reconciliation, if one is due. */
  #dueIn: number | undefined;
  #report: DirectReport | undefined;
  #fallbacks = 0;

  constructor(context: FeatureContext) {
    this.#context = context;
    this.#probeAddresses = TRAFFIC_SINK.get(context.state).probeAddresses;
    this.#source = context.get(clusterFeature).source;
    this.#unsubscribe = this.#source.facts.view.subscribe(({ nodes: { added, changed, removed } }) => {
      const isRelevant = ({ before, after }: (typeof changed)[number]) =>
        !Bun.deepEquals(before.fact.body.nextHops, after.fact.body.nextHops) ||
        !Bun.deepEquals(before.fact.body.uplinkObstacles, after.fact.body.uplinkObstacles);
      if (added.length + removed.length > 0 || changed.some(isRelevant)) this.#dueIn = 1;
    }, context.clock);
    this.#reconcile();
  }

  /** A pass of the overlay follows every change of the host's links, addresses, routes and rules. */
  overlayApplied(applied: AppliedOverlay): void {
    this.#applied = applied;
    this.#reconcile();
  }

  /** Encryption and isolation must not wait for the next tick. A plan with a problem has no ticks, but counts peers. */
  stateChanged(): void {
    const cluster = this.#source.current()?.cluster;
    const hasChanged = cluster !== this.#cluster;
    if (hasChanged) this.#dueIn = 1;
    const haveNetworksChanged = hasChanged && !Bun.deepEquals(cluster?.overlays, this.#cluster?.overlays);
    if (haveNetworksChanged || this.#isEncrypted !== this.#wasEncrypted || this.#haveDeparturesChanged())
      this.#reconcile();
  }

  report(): DirectReport {
    this.#report ??= this.#buildReport();
    return this.#report;
  }

  /** Unlike other managed resources, the routes must not outlive the probes that verify them. */
  async stop(): Promise<void> {
    const { retries, log } = this.#context;
    this.#unsubscribe();
    this.#stopTicking?.();
    retries.cancel(OPERATION);
    try {
      this.#source.publishFields({ nextHops: undefined, uplinkObstacles: undefined });
      this.#plan = planNothing("direct_routing is off");
      this.#syncEndpoints();
    } finally {
      await removeUnused(listDirectResources(this.#context), log);
    }
  }

  get #isEncrypted(): boolean {
    return this.#context.get(encryptionFeature).input() !== undefined || this.#applied?.encryption !== undefined;
  }

  #listNodes(): ClusterNode[] {
    const nodes = this.#cluster?.nodes ?? [];
    this.#members = this.#source.members();
    const ids = nodes.map(({ name }) => name);
    const departed = new Set(listDeparted(this.#source.definition, this.#members, ids));
    return nodes.filter(({ name }) => !departed.has(name));
  }

  /** A node that leaves or returns keeps its subnets, so the cluster does not change. */
  #haveDeparturesChanged(): boolean {
    if (this.#source.members() === this.#members) return false;
    return !sameItems(this.#listNodes(), this.#nodes);
  }

  #computePlan(): DirectPlan {
    const { config, kernel, isStatic } = this.#context;
    if (isStatic) return planNothing("the nodes of a static cluster cannot announce the setting to each other");
    if (!profileOf(config).tunnel) return planNothing("the DC/OS mode has no direct routing");
    if (!isReleaseAtLeast(release(), MIN_CANARY_KERNEL))
      return planNothing(`the probes need Linux ${MIN_CANARY_KERNEL.join(".")} or later`);
    if (this.#isEncrypted) return planNothing("encryption is enabled");
    if (this.#applied === undefined || this.#cluster === undefined) return planNothing(NOT_SET_UP);
    const { nodes } = this.#source.facts.view.snapshot();
    const announcementOf = (node: string): Announcement | undefined => {
      const { nextHops, uplinkObstacles = [] } = nodes.get(node)?.fact.body ?? {};
      return nextHops && { nextHops: nextHops.map(parseIp), obstacles: uplinkObstacles };
    };
    return planDirectRouting(kernel, { ...this.#cluster, nodes: this.#nodes }, this.#applied, announcementOf);
  }

  #reconcile(): void {
    const { clock, retries } = this.#context;
    this.#dueIn = undefined;
    this.#cluster = this.#source.current()?.cluster;
    this.#nodes = this.#listNodes();
    this.#wasEncrypted = this.#isEncrypted;
    try {
      this.#plan = this.#computePlan();
      this.#followPaths();
      try {
        this.#syncRoutes();
      } finally {
        this.#syncEndpoints();
      }
      retries.note(OPERATION, undefined);
    } catch (error) {
      this.#giveUp(error);
    }
    const uplinkObstacles = this.#plan.obstacles.length > 0 ? this.#plan.obstacles : undefined;
    this.#source.publishFields({ nextHops: this.#plan.nextHops.map(formatIp), uplinkObstacles });
    if (this.#plan.problem === undefined) this.#dueIn ??= RESYNC_TICKS;
    if (this.#dueIn !== undefined) {
      this.#stopTicking ??= startTimer(clock, "probes", PROBE_INTERVAL_MS, () => this.#tick());
    } else {
      this.#stopTicking?.();
      this.#stopTicking = undefined;
    }
    this.#updateReport();
  }

  /** Returns all traffic to the tunnel, because the probes cannot be trusted. */
  #giveUp(error: unknown): void {
    const { kernel, retries } = this.#context;
    let problem = messageOf(error);
    this.#plan = planNothing(problem);
    this.#peers.clear();
    this.#dueIn = RETRY_TICKS;
    try {
      kernel.apply(planDirectObjects(NO_OBJECTS, readDirectObjects(kernel)));
    } catch (second) {
      problem += `; ${messageOf(second)}`;
    }
    retries.note(OPERATION, problem, IMPACT);
  }

  #followPaths(): void {
    const entries = this.#plan.paths.map((path): [string, Peer] => {
      const previous = this.#peers.get(path.key);
      const isKept = previous !== undefined && previous.refusal === undefined;
      const session = isKept ? previous.session : new ProbeSession(randomInt(2 ** 32));
      return [path.key, { path, session, state: session.state, refusal: undefined }];
    });
    this.#peers = new Map(entries);
  }

  #syncEndpoints(): void {
    const { endpoints } = this.#plan;
    for (const [link, endpoint] of this.#endpoints) {
      if (endpoints.some((spec) => Bun.deepEquals(spec, endpoint.spec)) && endpoint.isIntact()) continue;
      this.#endpoints.delete(link);
      endpoint.close();
    }
    for (const spec of endpoints.filter(({ link }) => !this.#endpoints.has(link))) {
      this.#probeAddresses.add(formatIp(spec.range.probe));
      this.#endpoints.set(spec.link, new ProbeEndpoint(this.#context.kernel, spec));
    }
  }

  #syncRoutes(): void {
    const { kernel } = this.#context;
    const ranges = this.#plan.endpoints.map(({ range }) => buildRangeObjects(range));
    const owners = new Map<Route, Peer>();
    for (const peer of this.#peers.values())
      for (const route of buildPathRoutes(peer.path, peer.state === "direct")) owners.set(route, peer);
    const desired = {
      rules: ranges.flatMap(({ rules }) => rules),
      routes: [...ranges.flatMap(({ routes }) => routes), ...owners.keys()],
    };
    const operations = planDirectObjects(desired, readDirectObjects(kernel));
    if (operations.length === 0) return;
    const errors = kernel.attempt(operations);
    for (const [index, operation] of operations.entries()) {
      const error = errors[index];
      if (error === undefined || (operation.do === "route.delete" && hasErrno(error, "ESRCH"))) continue;
      const peer = operation.do === "route.add" ? owners.get(operation.route) : undefined;
      if (peer === undefined) throw error;
      peer.refusal = `the kernel refuses the route: ${errnoOf(error)}`;
      // A reconciliation starts the path again, without its subnet's route.
      this.#dueIn = peer.state === "direct" ? 1 : (this.#dueIn ?? RETRY_TICKS);
    }
  }

  #tick(): void {
    const { kernel } = this.#context;
    const { uplink } = this.#plan;
    try {
      for (const endpoint of this.#endpoints.values()) this.#exchangeProbes(endpoint);
      const hasChanged = this.#followSessions();
      // A sysctl changes without a notification.
      const hasFilterChanged = uplink !== undefined && hasStrictFilter(kernel, uplink.dev) !== uplink.isStrict;
      const isDue = this.#dueIn !== undefined && --this.#dueIn <= 0;
      if (hasChanged || hasFilterChanged || isDue) this.#reconcile();
    } catch (error) {
      this.#giveUp(error);
      this.#updateReport();
    }
  }

  #exchangeProbes(endpoint: ProbeEndpoint): void {
    const { network, probe: own } = endpoint.spec.range;
    const sessions = new Map<bigint, Peer>();
    for (const peer of this.#peers.values()) {
      const { range, probe } = peer.path;
      if (range.network === network && probe.family === own.family && !peer.refusal) sessions.set(probe.value, peer);
    }
    for (const { from, probe } of endpoint.receive()) sessions.get(from.value)?.session.receive(probe);
    endpoint.send([...sessions.values()].map(({ path, session }) => ({ to: path.probe, probe: session.advance() })));
  }

  /** Logs the paths that start or stop being used. Returns true if the state of any path has changed. */
  #followSessions(): boolean {
    const { log } = this.#context;
    const changed = [...this.#peers.values()].filter(({ state, session }) => state !== session.state);
    const describe = (peers: readonly Peer[]) => {
      const paths = peers.map(({ path }) => `${this.#nameOf(path.node)} ${nameRange(path.range)}`);
      return { count: peers.length, paths: truncateList(paths, MAX_LOGGED) };
    };
    const failed = changed.filter(({ state }) => state === "direct");
    const working = changed.filter(({ session }) => session.state === "direct");
    this.#fallbacks += failed.length;
    if (failed.length > 0) log.warn("direct paths failed; using the tunnel", describe(failed));
    if (working.length > 0) log.info("direct paths in use", describe(working));
    for (const peer of changed) peer.state = peer.session.state;
    return changed.length > 0;
  }

  #nameOf(node: string): string {
    return this.#source.facts.view.snapshot().nodes.get(node)?.fact.body.name ?? node;
  }

  #updateReport(): void {
    const previous = this.#report;
    this.#report = this.#buildReport();
    if (!Bun.deepEquals(previous, this.#report)) this.#context.notifyStateChanged();
  }

  #buildReport(): DirectReport {
    const { problem, excluded, networks } = this.#plan;
    const fallbacks = this.#fallbacks;
    if (problem !== undefined) {
      const tunnel = Math.max(0, this.#nodes.length - 1);
      return { problem, peers: { direct: 0, partial: 0, tunnel }, groups: [], networks: [], fallbacks };
    }
    const entries = [
      ...excluded.map(({ node, range, reason }) => ({ node, range: range && nameRange(range), reason })),
      ...[...this.#peers.values()].map(({ path, state, refusal }) => ({
        node: path.node,
        range: nameRange(path.range),
        reason: refusal ?? REASONS[state],
      })),
    ];
    const byReason = [...Map.groupBy(networks, ({ reason }) => reason)];
    return {
      ...summarizePeers(entries, (node) => this.#nameOf(node)),
      networks: byReason.map(([reason, members]) => ({ names: members.map(({ name }) => name), reason })),
      fallbacks,
    };
  }
}

/** The full message names the route, which would put each peer into its own group. */
function errnoOf(error: Error): string {
  return error instanceof NetError && error.errno !== undefined ? error.errno : messageOf(error);
}

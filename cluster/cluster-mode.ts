import type { NodeProblem } from "../facts/fact.ts";
import type { NodeKeys } from "../facts/kinds/node.ts";
import { SnapshotTail } from "../gossip/snapshot-tail.ts";
import { listCapabilities } from "../history/previous-release/peers.ts";
import { publishDrainFacts } from "../history/previous-release/records.ts";
import type { ContainerInspection } from "../inventory/adapters/docker/container.ts";
import type { FindLocalPorts } from "../inventory/adapters/docker/ports.ts";
import { createTaskSources } from "../inventory/local/create-sources.ts";
import type { PreviousBoot, SourceReport, TaskAuthority, TaskSources } from "../inventory/local/sources.ts";
import { TaskLinks } from "../inventory/local/task-links.ts";
import type { Kernel } from "../kernel/kernel.ts";
import { formatIp } from "../lib/address.ts";
import type { Cancel, Clock } from "../lib/clock.ts";
import { memoLast } from "../lib/collections/memo.ts";
import { profileOf } from "../lib/dcos/profile.ts";
import { startTimer } from "../lib/scheduling/controller.ts";
import { REST_MS, WATCHFUL_REST_MS } from "../lib/scheduling/rest.ts";
import type { Services } from "../lib/services.ts";
import type { FileLock } from "../lib/storage/files.ts";
import { VERSION } from "../lib/version.ts";
import { explainAssignment } from "./allocation/assignment-problem.ts";
import { ContainerCounter } from "./allocation/containers.ts";
import { isSynced } from "./change-support.ts";
import { needsStandby } from "./dcos/coordinator.ts";
import type { DcosCluster, DcosClusterOptions } from "./dcos/dcos-cluster.ts";
import type { DcosMasterList, MasterListOptions } from "./dcos/master-list.ts";
import { listDeparted } from "./definition/contacts.ts";
import type { ClusterDefinition } from "./definition/definition.ts";
import { followForeignProjects } from "./definition/foreign-projects.ts";
import { contactKind } from "./definition/kinds/contact.ts";
import { earlyHostKind } from "./definition/kinds/dcos.ts";
import { PoolDocuments } from "./definition/pool-documents.ts";
import { Replicator } from "./definition/replicator.ts";
import { Masters } from "./masters/masters.ts";
import { type HostFacts, HostWatch } from "./membership/host-watch.ts";
import { InitialSync } from "./membership/initial-sync.ts";
import type { ClusterMember, KnownMember } from "./membership/member.ts";
import type { OwnAddresses } from "./membership/own-address.ts";
import type { PeerServices } from "./membership/peer-services.ts";
import { PROTOCOL } from "./membership/protocol.ts";
import type { HostLookup, SeedWatch } from "./membership/seed-watch.ts";
import { parseSeeds } from "./membership/seeds.ts";
import { PROBE_CALLER, probeCaller } from "./membership/stopped-original.ts";
import { probeNode } from "./membership/tunnel-probe.ts";
import type { NatPaths } from "./nat/paths.ts";
import type { Cluster } from "./networks/cluster.ts";
import { markDeparted } from "./networks/departed.ts";
import { OwnSubnets } from "./networks/own-subnets.ts";
import { addressCriteria, advertisedEndpoint, type StartupParameters } from "./prepare.ts";
import type { Rpc } from "./rpc/rpc.ts";
import { SnapshotWriter } from "./saved/snapshot-writer.ts";
import type { MemberSettings } from "./settings.ts";
import type {
  ClusterSource,
  ClusterSummary,
  GossipReport,
  KnownCluster,
  MasterReport,
  NodeFields,
  OwnNode,
  PassOutcome,
  TunnelKeyAccess,
} from "./source.ts";
import { snapshotPath, taskLinksPath } from "./state-paths.ts";
import type { NodeTrust } from "./trust/node-trust.ts";
import { Drains } from "./view/drains.ts";
import { affectsOverlay, clusterFromFacts, hasUsableAssignments } from "./view/facts-cluster.ts";
import { buildL7Field } from "./view/node-l7.ts";
import { OwnFacts } from "./view/own-facts.ts";
import type { SavedView } from "./view/readiness.ts";

/** Minimum time to batch changes before recomputing the cluster. */
const BATCH_DELAY_MS = 20;
/** In a large cluster, the batch delay grows to this multiple of the last computation's duration. */
const BATCH_DELAY_FACTOR = 10;
const MAX_BATCH_DELAY_MS = 1000;
const SETTLE_POLL_MS = 50;
const CONTAINERS_POLL_MS = 10_000;
const HOST_POLL_MS = 1000;

export interface ClusterModeOptions extends Pick<Services, "files" | "log" | "clock" | "retries"> {
  readonly config: MemberSettings;
  /** Display name of this node. */
  readonly name: string;
  /** Kernel release, published to the other nodes. */
  readonly linux: string;
  readonly bootId: string;
  readonly kernel: Kernel;
  readonly lookUpHost: HostLookup;
  readonly findLocalPorts?: FindLocalPorts;
  readonly probeHost: DcosClusterOptions["probeHost"];
  readonly readExhibitor: MasterListOptions["readExhibitor"];
  /** Tests whether another host accepts a TCP connection at one of these endpoints. */
  readonly reachesAny: (endpoints: readonly string[]) => Promise<boolean>;
}

interface ClusterModeDependencies extends ClusterModeOptions {
  readonly prepared: StartupParameters;
  readonly previousBoot: PreviousBoot | undefined;
  readonly seedWatch: SeedWatch;
  readonly masterList: DcosMasterList | undefined;
  readonly member: ClusterMember;
  readonly nat: NatPaths;
  readonly rpc: Rpc;
  readonly definition: ClusterDefinition;
  readonly peers: PeerServices;
  /** Lock on the state directory, released on stop. */
  readonly lock: FileLock;
}

/** The cluster source for nodes that use gossip. */
export class ClusterMode implements ClusterSource {
  readonly #self: { -readonly [K in keyof OwnNode]: OwnNode[K] } & { readonly addresses: string[] };
  readonly facts: ClusterMember;
  readonly rpc: Rpc;
  readonly drains: Drains;
  readonly taskLinks: TaskLinks;
  readonly pools: PoolDocuments;
  readonly tunnelKeys: TunnelKeyAccess;
  readonly #host: HostWatch;
  #sources: TaskSources;
  #restarted: Promise<void> = Promise.resolve();
  readonly #options: ClusterModeDependencies;
  readonly #clock: Clock;
  readonly #initialSync: InitialSync;
  readonly #snapshots: SnapshotWriter;
  readonly #replicator: Replicator;
  readonly #ownFacts: OwnFacts;
  readonly #ownSubnets = new OwnSubnets();
  readonly #countMembers = memoLast(countMembers);
  readonly #cancels: Cancel[] = [];
  readonly #unsubscribe: () => void;
  readonly masters: Masters;
  readonly dcos: DcosCluster | undefined;
  /** The member list at the last refresh, for change detection. */
  #members: Iterable<KnownMember> | undefined;
  #currentCluster: KnownCluster | undefined;
  #isStale = false;
  #cancelRefresh: Cancel | undefined;
  #batchDelayMs = BATCH_DELAY_MS;
  #attempts = 0;
  #onChange = () => {};

  constructor(options: ClusterModeDependencies) {
    const { config, files, log, retries, prepared, member } = options;
    this.#clock = options.clock;
    this.#options = options;
    this.facts = member;
    this.rpc = options.rpc;
    this.#initialSync = new InitialSync(this.#clock);
    this.drains = new Drains({ definition: options.definition, facts: member, now: () => this.#clock.now() });
    const { addresses, id, name, allocationRequest } = prepared;
    const underlay = formatAddresses(addresses);
    this.#self = { id, name, role: config.role, addresses: underlay, startedAt: this.#clock.now() };
    const versions = { "dcos-net": VERSION, linux: options.linux };
    const dcos = { mode: profileOf(config).name };
    const mesosDns = config.dns === "on" && config.mesos_dns === "on";
    const info = {
      name,
      role: config.role,
      addresses: [...underlay],
      allocationRequest,
      versions,
      bootId: options.bootId,
      protocol: PROTOCOL,
      ...listCapabilities({ dcos, mesosDns }),
      ...(options.masterList && { dcos }),
      ...(mesosDns && { mesosDns }),
      ...buildL7Field(config),
      ...(options.nat.own && { nat: options.nat.own }),
    };
    this.#ownFacts = new OwnFacts(
      member,
      { ...info, keys: this.trust.advertisement() },
      new ContainerCounter(files, config.data_dir, profileOf(config).hasDcosBridges),
    );
    this.tunnelKeys = { identity: prepared.identityKey, identities: this.trust.identities };
    const times = { clock: this.#clock, random: Math.random };
    const { definition, rpc, masterList } = options;
    if (masterList !== undefined) {
      const { DcosCluster } = require("./dcos/dcos-cluster.ts") as typeof import("./dcos/dcos-cluster.ts");
      this.dcos = new DcosCluster({ ...options, ...times, masters: masterList, ownFacts: this.#ownFacts });
    }
    const context = {
      config,
      member,
      definition,
      rpc,
      dcos: this.dcos,
      files,
      log,
      ownFacts: this.#ownFacts,
      ...times,
    };
    this.masters = new Masters({ ...context, initialNetwork: prepared.network }, () => this.#refresh());
    this.#self.role = this.masters.role;
    const restoredCluster = this.#computeCluster();
    if (restoredCluster !== undefined) this.#setCluster(restoredCluster, false);
    this.taskLinks = new TaskLinks({ member, path: taskLinksPath(config.state_dir), files, log, clock: this.#clock });
    this.#sources = this.#createTaskSources();
    this.#host = new HostWatch({
      kernel: options.kernel,
      files,
      clock: this.#clock,
      facts: { name, addresses },
      previousAddress: prepared.previousAddress,
      hasLivePeer: () => member.hasLivePeer(),
      reachesPeer: () => options.reachesAny(this.#peerEndpoints()),
      criteria: () => addressCriteria(config, this.#peerEndpoints()),
      onChange: (facts) => this.#handleHostChange(facts),
    });
    // The code below must not throw, because it starts background work that only `stop` cancels.
    this.#snapshots = new SnapshotWriter({
      path: snapshotPath(config.state_dir),
      state: () => member.stateToSave(this.isSettled),
      tail: new SnapshotTail(files, snapshotPath(config.state_dir), id, member.gossip.replica),
      load: member.load,
      files,
      log,
      retries,
      ...times,
    });
    this.#replicator = new Replicator({ ...options, ...times, isMembershipSettled: () => this.isSettled });
    this.pools = new PoolDocuments(definition, () => this.#clock.now());
    this.#unsubscribe = member.view.subscribe((delta) => {
      this.#isStale ||= affectsOverlay(delta, this.#currentCluster?.cluster);
    });
    this.#sources.start();
    this.#cancels.push(
      startTimer(this.#clock, "container-counts", [CONTAINERS_POLL_MS, REST_MS], () =>
        this.#ownFacts.publishStatuses(),
      ),
      startTimer(this.#clock, "host", [HOST_POLL_MS, WATCHFUL_REST_MS], () => this.#host.poll()),
      publishDrainFacts(member, this.#clock, log),
      options.seedWatch.watch(member),
      options.nat.watch(member.view),
      rpc.handle(PROBE_CALLER, ({ endpoint }, caller) => probeCaller(this, caller, endpoint)),
      definition.subscribe(earlyHostKind, () => this.onChange()),
      definition.subscribe(contactKind, () => {
        this.#isStale ||= this.#haveDeparturesChanged();
        this.onChange();
      }),
    );
    this.trust.start();
    this.dcos?.start();
    this.#awaitInitialSync();
    log.info("member of a cluster", { id: member.id, role: this.#self.role, address: prepared.endpoint });
  }

  get definition(): ClusterDefinition {
    return this.#options.definition;
  }

  get nat(): NatPaths {
    return this.#options.nat;
  }

  get trust(): NodeTrust {
    return this.#options.peers.trust;
  }

  get self(): OwnNode {
    return this.#self;
  }

  get origin(): string {
    return `gossip on ${this.facts.address}`;
  }

  /** True once the initial sync is complete. */
  get isSettled(): boolean {
    return this.#initialSync.isSettled;
  }

  /** After the initial sync, a single node that fails before it has sent its log must delay nothing. */
  get isLoading(): boolean {
    const { gossip } = this.facts;
    return gossip.isLoading && (!this.isSettled || gossip.isCatchingUp);
  }

  get savedView(): SavedView {
    return this.facts.savedView;
  }

  /** Number of reconciliation passes for this node's assignment. */
  get attempts(): number {
    return this.#attempts;
  }

  current(): KnownCluster | undefined {
    return this.#currentCluster;
  }

  problem(): string | undefined {
    return this.trust.problem() ?? this.#ownProblem() ?? this.masters.problem();
  }

  readonly addressProblem = (): string | undefined => this.#host.problem;

  summary(): ClusterSummary {
    const { view, gossip } = this.facts;
    const { alive, unreachable, left } = this.#countMembers(this.facts.members());
    const { a, b } = gossip.summary.root();
    return {
      alive,
      unreachable,
      ...(left > 0 && { left }),
      isSettled: this.isSettled,
      isSynced: isSynced(this),
      content: [a, b].map((word) => word.toString(16).padStart(8, "0")).join(""),
      epoch: view.snapshot().assignments.get(this.self.id)?.body.epoch,
      leader:
        this.masters.role === "master"
          ? { leads: this.masters.leader() !== undefined, problem: this.masters.problem() }
          : undefined,
    };
  }

  members(): Iterable<KnownMember> {
    return this.facts.members();
  }

  suspects(): Iterable<string> {
    return this.facts.gossip.members.suspects;
  }

  probeTunnel(id: string): Promise<string | undefined> {
    return probeNode(this.#options, this, id);
  }

  get hasReadTasks(): boolean {
    return this.#sources.haveReported;
  }

  get hasBacklog(): boolean {
    return this.#sources.isPublishing || this.isLoading || this.facts.gossip.isCatchingUp;
  }

  taskSources(): readonly SourceReport[] {
    return this.#sources.reports();
  }

  containers(): readonly ContainerInspection[] {
    return this.#sources.containers();
  }

  gossip(): GossipReport {
    const { transport, gossip, counts, conflict } = this.facts;
    const { pendingRumors, slowness } = gossip;
    const packets = { counts: transport.counts(), outdated: transport.listOutdated() };
    return { ...packets, pendingRumors, slowness, hasNameConflict: conflict !== undefined, ...counts };
  }

  master(): MasterReport | undefined {
    return this.masters.master();
  }

  forget(ids: readonly string[]): Promise<void> {
    return this.masters.commands.forget(ids);
  }

  publishProblems(problems: readonly NodeProblem[]): void {
    this.#ownFacts.publishProblems(problems);
  }

  publishFields(fields: NodeFields): void {
    this.#ownFacts.publishFields(fields);
  }

  publishKeys(keys: NodeKeys): void {
    this.#ownFacts.publishKeys(keys);
  }

  watch(onChange: () => void): void {
    this.#onChange = onChange;
  }

  /** Schedules a refresh after members or facts change. Called during a gossip step, so it defers the work. */
  onChange(): void {
    this.#snapshots.scheduleSave();
    this.#cancelRefresh ??= this.#clock.schedule(this.#batchDelayMs, () => {
      this.#cancelRefresh = undefined;
      const startedAt = this.#clock.monotonic();
      this.#refresh();
      const workMs = this.#clock.monotonic() - startedAt;
      this.#batchDelayMs = Math.min(MAX_BATCH_DELAY_MS, Math.max(BATCH_DELAY_MS, BATCH_DELAY_FACTOR * workMs));
    });
  }

  /**
   * Reloads the `join` setting, the DC/OS masters and the cluster secrets. If a secret file is invalid, the current
   * secrets stay in effect, and the reload is retried until the file is fixed.
   */
  reload(): void {
    const { config, retries } = this.#options;
    // overlay_mtu may have changed.
    this.#isStale = true;
    this.onChange();
    void retries.attempt("reload the join setting", () => {
      this.#options.seedWatch.reconfigure(parseSeeds(config.join, config.gossip_port));
    });
    void retries.attempt("reload the list of DC/OS masters", () => this.dcos?.masters.reload());
    void retries.attempt("reload the cluster secrets", () => this.trust.reload());
  }

  recordPass(outcome: PassOutcome): void {
    this.#attempts += 1;
    this.#ownFacts.recordPass(outcome);
  }

  /** Notifies the other nodes only if `leaving` is set, so that a restart does not look like a departure. */
  async stop(leaving: boolean): Promise<void> {
    this.#cancelRefresh?.();
    for (const cancel of this.#cancels) cancel();
    this.#unsubscribe();
    await this.#restarted;
    await this.#sources.stop();
    await this.masters.stop();
    await this.dcos?.stop();
    await this.#options.peers.stop();
    await this.#snapshots.stop();
    this.drains.stop();
    this.#replicator.stop();
    await this.definition.stop();
    this.facts.stop(leaving);
    this.#cancelRefresh?.();
    this.#options.lock.release();
  }

  #createTaskSources(): TaskSources {
    const { config, files, log, member, bootId, previousBoot } = this.#options;
    const agent = { id: member.id, addresses: [...this.#self.addresses] };
    const claim = (authority: TaskAuthority) => this.#ownFacts.claimTasks(authority);
    const onProblem = (): void => this.onChange();
    return createTaskSources({
      config,
      agent,
      overlays: this.#ownSubnets,
      findLocalPorts: this.#options.findLocalPorts,
      foreignProjects: followForeignProjects(this.#options.definition, member.id, files, config.state_dir),
      bootId,
      previousBoot,
      files,
      clock: this.#clock,
      random: Math.random,
      member,
      links: this.taskLinks,
      log,
      claim,
      onProblem,
      needsStandby:
        this.dcos && ((isSubscribed) => this.isSettled && needsStandby(member.view.snapshot(), member, isSubscribed)),
      dcosMasters: () => this.dcos?.masters.addresses ?? [],
      expectsNewNodes: this.dcos !== undefined,
    });
  }

  /** Returns the endpoints of the seeds and the other live members. An isolated node includes unreachable members. */
  #peerEndpoints(): string[] {
    const peers = [...this.facts.members()].filter(({ id, status }) => id !== this.#self.id && status !== "left");
    const alive = peers.filter(({ status }) => status === "alive");
    return [...this.#options.seedWatch.endpoints, ...(alive.length > 0 ? alive : peers).map(({ address }) => address)];
  }

  /** Handles a change of the host's name or addresses. */
  #handleHostChange({ name, addresses }: HostFacts): void {
    const { config, log } = this.#options;
    this.#self.name = name;
    // Update in place, because other components hold a reference to this array.
    this.#self.addresses.splice(0, Number.POSITIVE_INFINITY, ...formatAddresses(addresses));
    log.warn("this host has changed", { name, addresses: this.#self.addresses });
    this.facts.move(advertisedEndpoint(config, addresses));
    this.#ownFacts.publishHost({ name, addresses: [...this.#self.addresses] });
    // Published tasks include the node's addresses, so restart the task sources.
    this.#restarted = this.#restarted.then(async () => {
      await this.#sources.stop();
      this.#sources = this.#createTaskSources();
      this.#sources.start();
    });
  }

  #awaitInitialSync(): void {
    const cancel = startTimer(this.#clock, "initial-sync", SETTLE_POLL_MS, () => {
      const member = this.facts;
      const hasOtherMasters = this.dcos?.masters.addresses.some((master) => !this.#self.addresses.includes(master));
      const expectsOthers = member.expectsOthers() || this.#options.seedWatch.hasUnresolved || hasOtherMasters === true;
      const progress = { hasHadContact: member.hasHadContact(), expectsOthers };
      const { hasCaughtUp, isCatchingUp, isLoading } = member.gossip;
      if (!this.#initialSync.update({ ...progress, hasCaughtUp, isCatchingUp, isLoading })) return;
      cancel();
      member.flush();
      this.#onInitialSync();
    });
    this.#cancels.push(cancel);
  }

  #onInitialSync(): void {
    const { log } = this.#options;
    const { alive, unreachable } = this.summary();
    log.info("membership settled", { alive, unreachable });
    this.masters.start();
    this.#isStale = true;
    this.#refresh();
  }

  /**
   * Recomputes the cluster if its inputs changed. If this node has lost its assignment, the previous cluster stays in
   * effect so that containers keep their connectivity.
   */
  #refresh(): void {
    this.#self.role = this.masters.role;
    if (this.#members !== this.members()) {
      this.masters.schedule();
      this.#isStale ||= this.#haveDeparturesChanged();
    }
    this.#members = this.members();
    this.#replicator.update();
    this.dcos?.update();
    const view = this.facts.view.snapshot();
    if (this.isSettled && this.#isStale && hasUsableAssignments(view, this.#currentCluster?.cluster)) {
      this.#isStale = false;
      const cluster = this.#computeCluster();
      const isSame = this.#currentCluster?.isComplete === true && Bun.deepEquals(this.#currentCluster.cluster, cluster);
      if (cluster !== undefined && !isSame) this.#setCluster(cluster, true);
    }
    this.#onChange();
  }

  #setCluster(cluster: Cluster, isComplete: boolean): void {
    this.#currentCluster = { cluster, isComplete };
    this.#ownSubnets.update(cluster, this.#self.id);
  }

  #computeCluster(): Cluster | undefined {
    const { overlay_mtu: mtu } = this.#options.config;
    const cluster = clusterFromFacts(
      this.facts.view.snapshot(),
      this.self.id,
      mtu === 0 ? undefined : mtu,
      this.#currentCluster?.cluster,
    );
    return cluster && this.#markDeparted(cluster);
  }

  #markDeparted(cluster: Cluster): Cluster {
    const ids = cluster.nodes.map(({ name }) => name);
    return markDeparted(cluster, this.self.id, listDeparted(this.definition, this.members(), ids));
  }

  #haveDeparturesChanged(): boolean {
    const cluster = this.#currentCluster?.cluster;
    return cluster !== undefined && this.#markDeparted(cluster) !== cluster;
  }

  #ownProblem(): string | undefined {
    const { conflict } = this.facts;
    if (conflict !== undefined) return conflict;
    if (this.#host.problem !== undefined) return this.#host.problem;
    return explainAssignment(this.facts.view.snapshot().assignments.get(this.self.id), this.isSettled);
  }
}

function countMembers(members: Iterable<KnownMember>): Record<"alive" | "unreachable" | "left", number> {
  const statuses = Array.from(members, ({ status }) => status);
  const count = (wanted: KnownMember["status"]): number => statuses.filter((status) => status === wanted).length;
  return { alive: count("alive"), unreachable: statuses.length - count("alive"), left: count("left") };
}

function formatAddresses({ address, address6 }: OwnAddresses): string[] {
  return [address, address6].flatMap((ip) => (ip === undefined ? [] : formatIp(ip)));
}

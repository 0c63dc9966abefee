import type { Config } from "../../agent/config/config.ts";
import { HAS_CLOSED_NETWORK } from "../../agent/contracts/packet-path.ts";
import { DirectoryChanges } from "../../agent/directory-changes.ts";
import type { FeatureContext, RunningFeature } from "../../agent/feature.ts";
import { type ErrorSummary, summarizeError } from "../../agent/health/error-summary.ts";
import { needsEarlyQdisc } from "../../agent/host/early-qdisc.ts";
import type { SlotValues } from "../../agent/http/state-slot.ts";
import type { Repair } from "../../agent/status/status-file.ts";
import type { EncryptedRouting } from "../../cluster/networks/applied.ts";
import { listDnsAddresses, listUsableNameServers } from "../../cluster/networks/name-servers.ts";
import { overlayScopeOf } from "../../cluster/networks/scope.ts";
import type { ClusterSource, KnownCluster } from "../../cluster/source.ts";
import { mesosTaskDnsPath } from "../../cni/mesos-task-dns-file.ts";
import { addEarlyQdisc } from "../../kernel/links/early-qdisc.ts";
import { describeOperation } from "../../kernel/netlink/encode.ts";
import { type Family, formatPrefix, hostPrefix, type Prefix } from "../../lib/address.ts";
import type { Cancel } from "../../lib/clock.ts";
import { memoLast } from "../../lib/collections/memo.ts";
import { findMesosAgentPort } from "../../lib/dcos/mesos-agent-port.ts";
import { profileOf } from "../../lib/dcos/profile.ts";
import { messageOf } from "../../lib/error.ts";
import { recordDirectory } from "../../lib/host/container-records.ts";
import { truncateList } from "../../lib/log.ts";
import {
  type Controller,
  type ControllerStatus,
  startController,
  startTimer,
} from "../../lib/scheduling/controller.ts";
import { KERNEL_POLL_MS, RESYNC_MS, WATCHFUL_REST_MS } from "../../lib/scheduling/rest.ts";
import { runSliced } from "../../lib/scheduling/time-slice.ts";
import { splitWords } from "../../lib/text/words.ts";
import { readAllocated, writeAllocated } from "../allocated-file.ts";
import { OverlayReconciler, type OverlayReport } from "../apply.ts";
import type { ContainerServices } from "../cni-config.ts";
import type { EncryptedTunnel } from "../encryption/agent/wireguard/tunnel.ts";
import type { GuardRequest } from "../guard/request.ts";
import type { LanSettings } from "../lan-filter.ts";
import { newOverlayMetrics, type OverlayMetrics } from "../metric.ts";
import type { ServiceSets } from "../service-sets.ts";
import { ContainerMtus } from "./container-mtu.ts";
import { awaitDocker } from "./docker-boot.ts";
import { listServiceRanges } from "./service-ranges.ts";
import { OVERLAY_STATE, type OwnOverlayState } from "./state.ts";
import { RECONCILIATION_STATUS, type ReconciliationStatus } from "./status.ts";

/**
 * Minimum time between reconciliation passes. Passes need a rate limit, because links and routes change constantly on a
 * busy host and a pass with 4,000 peers reads 24,000 objects. The first change after a quiet period is handled
 * immediately. The agent must repair drift within 5 s, so this gap plus the poll interval must not exceed 5 s.
 */
const MIN_GAP_MS = 2000;
/** Up to this cluster size, a pass is cheap enough to run at once for every change of a peer's subnets. */
const MAX_URGENT_NODES = 64;
/** Up to this cluster size, a pass is short enough to run without pauses. */
const MAX_UNSLICED_NODES = 200;
/** Poll interval for sysctls and files, which produce no netlink notifications. */
const DRIFT_CHECK_INTERVAL_MS = 2000;
/** The delay must be shorter than the 5 s deadline for repairing drift. */
const BACKOFF_MS = { first: 500, max: 4000 };
const NO_PASS_YET: ControllerStatus = {
  runs: 0,
  failures: 0,
  failuresInARow: 0,
  lastSuccess: undefined,
  lastDurationMs: undefined,
  running: false,
};
const NO_PATH_MTUS: ReadonlyMap<string, number> = new Map();
const MAX_REPAIR_HISTORY = 20;
const MAX_LISTED_OBJECTS = 20;
const BLOCKED_ROUTE_IMPACT = "traffic to some containers follows another route and does not arrive";
const OUTDATED_CNI_IMPACT = "new containers on this node may fail to start, or get outdated network settings";

export interface OverlayOptions
  extends Pick<
    FeatureContext,
    "config" | "kernel" | "files" | "log" | "clock" | "random" | "retries" | "announce" | "notifyStateChanged"
  > {
  readonly source: ClusterSource;
  readonly wireguard?: () => Pick<EncryptedTunnel, "routing" | "preserveConnections"> | undefined;
  readonly serviceSets?: ServiceSets;
  /** Returns the same object until a request changes. */
  readonly guards?: () => readonly GuardRequest[];
  /** Installs the protections that must exist before the pass creates links. */
  readonly beforePass?: () => void;
  readonly enableForwarding?: ((family: Family) => void) | undefined;
  /** Set if Docker is about to start and should be the one to enable forwarding. */
  readonly awaitsDocker?: boolean;
}

/** Reconciles the kernel and the CNI configuration files with the cluster's overlays. */
export class RunningOverlay implements RunningFeature {
  readonly state: SlotValues = {
    ...HAS_CLOSED_NETWORK.provide(() => this.#appliedCluster?.cluster.overlays.some(({ closed }) => closed === true)),
    ...OVERLAY_STATE.provide(() => this.#buildState()),
    ...RECONCILIATION_STATUS.provide(() => this.#buildStatus()),
  };
  readonly #dependencies: OverlayOptions;
  readonly #metrics: OverlayMetrics = newOverlayMetrics();
  readonly #reconciler: OverlayReconciler;
  readonly #containerMtus: ContainerMtus;
  /**
   * The reconciliation loop. It starts only once the cluster is known, because an earlier, empty pass would delay the
   * first real pass by {@link MIN_GAP_MS}.
   */
  #controller: Controller | undefined;
  readonly #stopPolling: Cancel;
  #pathMtus = (): ReadonlyMap<string, number> => NO_PATH_MTUS;
  #failure: string | undefined;
  #problem: ErrorSummary | undefined;
  #report: OverlayReport | undefined;
  /** The cluster that the last successful pass applied. */
  #appliedCluster: KnownCluster | undefined;
  #lastSuccess: string | undefined;
  #lastSeenCluster: KnownCluster | undefined;
  #lastSeenRouting: EncryptedRouting | undefined;
  #lastSeenGuards: readonly GuardRequest[] | undefined;
  #repaired: readonly Repair[] = [];
  readonly #repairedSysctls = new Map<string, string>();
  #repairs = 0;
  readonly #cniChanges: DirectoryChanges;
  #sinceDriftCheckMs = 0;
  #savedAllocated: readonly Prefix[];
  readonly #stopping = new AbortController();
  /** Set while forwarding is left to Docker. */
  #dockerWait: Promise<void> | undefined;

  constructor(dependencies: OverlayOptions) {
    const { config, kernel, files, clock } = dependencies;
    this.#dependencies = dependencies;
    this.#containerMtus = new ContainerMtus(kernel, dependencies.log);
    const changes = new DirectoryChanges(dependencies, config.cni_dir);
    this.#cniChanges = changes;
    this.#savedAllocated = readAllocated(files, config.state_dir);
    const cni = profileOf(config).containers ? { dir: config.cni_dir, dataDir: config.data_dir, changes } : undefined;
    const services = followContainerServices(config, kernel);
    this.#reconciler = new OverlayReconciler({
      kernel,
      files,
      clock,
      metrics: this.#metrics,
      cni,
      services,
      narrow: () => this.#pathMtus(),
      scope: () => overlayScopeOf(config),
      encryption: () => dependencies.wireguard?.()?.routing,
      onTunnelCreated(dev) {
        if (services().clsact) addEarlyQdisc(kernel, dev);
      },
      onTunnelSwitch: (destinations) => dependencies.wireguard?.()?.preserveConnections(destinations),
      ...(dependencies.serviceSets && { serviceSets: dependencies.serviceSets }),
      guards: () => dependencies.guards?.() ?? [],
      allocated: this.#savedAllocated,
      isolation: () => ({
        nameservers: services().nameservers,
        mesosAgent: services().mesosAgent,
      }),
      lan: () => readLanSettings(config),
      defersForwarding: () => this.#dockerWait !== undefined,
      enableForwarding: dependencies.enableForwarding,
      vipsSurviveFlush: () => config.l4lb === "ipvs" || config.l4lb === "socket",
      protectsTable: () => config.protect_tables === "on" && profileOf(config).nftables,
    });
    this.#reconciler.reclaimTable(dependencies.log);
    if (dependencies.awaitsDocker) {
      this.#dockerWait = awaitDocker(dependencies, this.#stopping.signal).then(() => {
        if (this.#stopping.signal.aborted) return;
        this.#dockerWait = undefined;
        // The pass also makes the host firewall feature add its exceptions to Docker's policy.
        this.#controller?.requestUrgently();
      });
    }
    this.#stopPolling = startTimer(clock, "drift", [KERNEL_POLL_MS, WATCHFUL_REST_MS], ({ previousIntervalMs }) =>
      this.#pollKernel(previousIntervalMs),
    );
    this.stateChanged();
  }

  /**
   * Sets the source of path MTUs. `read` returns the measured path MTU of each peer for which it is below the link MTU.
   */
  usePathMtus(read: () => ReadonlyMap<string, number>): void {
    this.#pathMtus = read;
  }

  reload(): void {
    this.#controller?.request();
  }

  /** Requests a reconciliation if the cluster has changed. */
  stateChanged(): void {
    const known = this.#dependencies.source.current();
    const previous = this.#lastSeenCluster?.cluster;
    // Nodes with different tunnel settings cannot reach each other, so all nodes must switch at the same time.
    const hasTunnelChanged = known?.cluster.port !== previous?.port || known?.cluster.vni !== previous?.vni;
    const guards = this.#dependencies.guards?.();
    const haveGuardsChanged = guards !== this.#lastSeenGuards;
    this.#lastSeenGuards = guards;
    if (known !== undefined && this.#controller === undefined) this.#controller = this.#startController();
    else if (hasTunnelChanged || haveGuardsChanged || this.#haveNetworksChanged(known))
      this.#controller?.requestUrgently();
    else if (known !== this.#lastSeenCluster) this.#controller?.request();
    this.#lastSeenCluster = known;
    this.#followRouting(known?.cluster.nodes.length ?? 0);
  }

  /** Only the switch of single peers in a large cluster can wait, because their old routes still work. */
  #followRouting(nodes: number): void {
    const [next, previous] = [this.#dependencies.wireguard?.()?.routing, this.#lastSeenRouting];
    if (next === previous) return;
    this.#lastSeenRouting = next;
    const canWait =
      nodes > MAX_URGENT_NODES && next?.mode === previous?.mode && next?.linkIndex === previous?.linkIndex;
    if (canWait) this.#controller?.request();
    else this.#controller?.requestUrgently();
  }

  /** Returns true if the overlays, subnets or static addresses have changed. Containers may be waiting for them. */
  #haveNetworksChanged(known: KnownCluster | undefined): boolean {
    const [next, previous] = [known?.cluster, this.#lastSeenCluster?.cluster];
    if (next === previous) return false;
    const { id } = this.#dependencies.source.self;
    const [after, before] = [next, previous].map((cluster) => [
      cluster?.overlays,
      cluster?.staticNodes,
      cluster?.nodes.flatMap(({ name, subnets }, _, { length }) =>
        length <= MAX_URGENT_NODES || name === id ? [subnets] : [],
      ),
    ]);
    return !Bun.deepEquals(after, before);
  }

  async stop(): Promise<void> {
    this.#stopping.abort();
    this.#stopPolling();
    this.#cniChanges.close();
    await this.#controller?.stop();
    await this.#dockerWait;
    this.#reconciler.releaseTable();
  }

  #buildStatus(): ReconciliationStatus {
    const { loop, warnings, repaired } = this.#buildState();
    const { peers, passes, changes, files } = this.#metrics;
    const mtu = this.#report?.desired.mtu;
    return {
      ...(this.#lastSuccess !== undefined && { lastSuccess: this.#lastSuccess }),
      ...(this.#failure !== undefined && { failure: this.#failure }),
      failuresInARow: loop.failuresInARow,
      warnings,
      ...(mtu && { mtu: { bytes: mtu.mtu, reason: mtu.reason } }),
      overlays: (this.#dependencies.source.current()?.cluster.overlays ?? []).map(({ name }) => name),
      counts: { peers, passes, changes: changes + files, repairs: this.#repairs },
      repaired,
    };
  }

  #buildState(): OwnOverlayState {
    const loopStatus = this.#controller?.status() ?? NO_PASS_YET;
    // The status file is written during a successful pass, before the controller has recorded the success. Include
    // that success here.
    const lastPassSucceeded = this.#report !== undefined && this.#failure === undefined;
    const loop = lastPassSucceeded
      ? { ...loopStatus, failuresInARow: 0, lastSuccess: loopStatus.lastSuccess ?? this.#dependencies.clock.now() }
      : loopStatus;
    const { desired, conflicts = [] } = this.#report ?? {};
    return {
      attempts: this.#dependencies.source.attempts,
      metrics: this.#metrics,
      loop,
      repaired: this.#repaired,
      repairedSysctls: this.#repairedSysctls,
      warnings: [...(desired?.omitted ?? []), ...conflicts, ...listRouteConflicts(this.#report, false)],
      ...(this.#problem && { failure: this.#problem }),
    };
  }

  #startController(): Controller {
    return startController(this.#dependencies.clock, {
      name: "overlay",
      run: () => this.#runPass(),
      pace: RESYNC_MS,
      minGapMs: MIN_GAP_MS,
      backoff: BACKOFF_MS,
      random: this.#dependencies.random,
      onFailure: (error, retryMs) => this.#handleFailure(error, retryMs),
    });
  }

  #runPass(): void | Promise<void> {
    const { source, clock } = this.#dependencies;
    const known = source.current();
    if (known === undefined) throw new Error("cannot reconcile the overlay before the cluster is known");
    if (known.cluster.nodes.length <= MAX_UNSLICED_NODES) return this.#reconcile(known);
    // Without the preparation, the pass does all the work itself, and reports any error that remains.
    const prepared = runSliced(this.#reconciler.prepare(known.cluster, source.self.id), clock).catch(() => {});
    return prepared.then(() => this.#reconcile(known));
  }

  #reconcile(known: KnownCluster): void {
    const { source, kernel, log } = this.#dependencies;
    const { cluster, isComplete } = known;
    this.#dependencies.beforePass?.();
    const report = this.#reconciler.reconcile(cluster, source.self.id, isComplete);
    this.#containerMtus.adjust(report.plan.links.length === 0 ? report.links : kernel.links());
    const objects = describeChanges(report);
    if (objects.length > 0)
      log.info("overlay changed", { count: objects.length, objects: truncateList(objects, MAX_LISTED_OBJECTS) });
    const isUnchanged = this.#appliedCluster === known && report.hasSameInputs;
    if (isUnchanged && objects.length > countRestoredPathMtus(report)) {
      const repair = { at: this.#now(), objects: truncateList(objects, MAX_LISTED_OBJECTS) };
      for (const sysctl of report.plan.sysctls) this.#repairedSysctls.set(describeSysctl(sysctl), sysctl.path);
      this.#repairs += objects.length;
      this.#repaired = [repair, ...this.#repaired].slice(0, MAX_REPAIR_HISTORY);
      log.warn("foreign change repaired", { count: objects.length, objects: repair.objects });
    }
    const blocking = truncateList(listRouteConflicts(report, true), MAX_LISTED_OBJECTS);
    this.#dependencies.retries.note("route overlay traffic", blocking.join("; ") || undefined, BLOCKED_ROUTE_IMPACT);
    this.#dependencies.retries.note("update the CNI configuration", report.fileProblem, OUTDATED_CNI_IMPACT);
    if (report.desired.scope.isTunnelOnly) this.#reportDcosModeProblems(known, report);
    this.#appliedCluster = known;
    this.#report = report;
    this.#failure = undefined;
    this.#problem = undefined;
    this.#lastSuccess = this.#now();
    source.recordPass({ cluster, failure: undefined });
    const { networks, encryption, allocated, claimed } = report.desired;
    this.#saveAllocated(allocated);
    this.#dependencies.announce("overlayApplied", {
      cluster,
      node: source.self.id,
      networks,
      claimed,
      routes: report.routes,
      addresses: report.plan.links.length + report.plan.local.length === 0 ? report.addresses : kernel.addresses(),
      ...(this.#pathMtus().size > 0 && { pathMtus: new Map(this.#pathMtus()) }),
      ...(encryption && { encryption }),
    });
  }

  #saveAllocated(allocated: readonly Prefix[]): void {
    if (Bun.deepEquals(allocated, this.#savedAllocated)) return;
    this.#savedAllocated = allocated;
    const { config, files, retries } = this.#dependencies;
    void retries.attempt("record the allocated ranges", () => writeAllocated(files, config.state_dir, allocated));
  }

  #reportDcosModeProblems({ cluster }: KnownCluster, { misplacedBridges }: OverlayReport): void {
    const { retries } = this.#dependencies;
    const isolated = cluster.overlays.flatMap(({ name, isolated }) => (isolated ? name : [])).join(", ");
    retries.note(
      "isolate overlays",
      isolated === "" ? undefined : `the DC/OS mode cannot isolate overlay ${isolated}: remove the isolated key`,
      "containers on this node can reach the containers of isolated overlays",
    );
    retries.note(
      "route traffic to the bridges of Mesos and Docker",
      misplacedBridges.join("; ") || undefined,
      "other nodes cannot reach the containers on these bridges",
    );
  }

  #handleFailure(error: unknown, retryMs: number): void {
    this.#failure = messageOf(error);
    this.#problem = summarizeError(error);
    this.#dependencies.log.error("overlay not as it should be", {
      problem: this.#failure,
      retryMs: Math.round(retryMs),
    });
    this.#dependencies.notifyStateChanged();
    const cluster = this.#dependencies.source.current()?.cluster;
    if (cluster !== undefined) this.#dependencies.source.recordPass({ cluster, failure: this.#failure });
  }

  #pollKernel(waitedMs: number): void {
    const { kernel, log } = this.#dependencies;
    try {
      this.#sinceDriftCheckMs += waitedMs;
      const isDriftCheckDue = this.#sinceDriftCheckMs >= DRIFT_CHECK_INTERVAL_MS;
      if (isDriftCheckDue) this.#sinceDriftCheckMs = 0;
      if (kernel.changed() || (isDriftCheckDue && this.#reconciler.hasDrift())) this.#controller?.request();
    } catch (error) {
      // Request a pass, which rereads all kernel state and therefore detects any change whose notification was lost.
      log.warn("can't ask the kernel for changes", { problem: messageOf(error) });
      this.#controller?.request();
    }
  }

  #now(): string {
    return new Date(this.#dependencies.clock.now()).toISOString();
  }
}

function listRouteConflicts(report: OverlayReport | undefined, blocking: boolean): string[] {
  return (report?.plan.routeConflicts ?? [])
    .filter(({ blockedRoute }) => (blockedRoute !== undefined) === blocking)
    .map(({ message }) => message);
}

/** The DC/OS daemon drops a route's path MTU whenever it rewrites the route. This is expected, and is not drift. */
function countRestoredPathMtus({ desired, plan }: OverlayReport): number {
  if (!desired.scope.isShared) return 0;
  return plan.peers.filter((step) => step.do === "route.replace" && step.route.mtu !== undefined).length;
}

function describeSysctl({ path, value }: OverlayReport["plan"]["sysctls"][number]): string {
  return `sysctl ${path}=${value}`;
}

/** Returns a short description of each change that a pass made. */
function describeChanges({ plan, filesWritten, filesRemoved }: OverlayReport): string[] {
  return [
    ...(plan.isolation ? ["isolation table"] : []),
    ...[...plan.links, ...plan.local, ...plan.peers].map(describeOperation),
    ...plan.sysctls.map(describeSysctl),
    ...filesWritten.map((path) => `write ${path}`),
    ...filesRemoved.map((path) => `remove ${path}`),
  ];
}

/** Returns a function that describes the node's services for the CNI files and the isolation rules. */
function followContainerServices(config: Config, kernel: OverlayOptions["kernel"]): () => ContainerServices {
  // The arguments are the settings that can change without a restart.
  const describe = memoLast((_pool4: string, _pool6: string, _access: string, _flowCache: string) => ({
    recordDirectory: recordDirectory(config.run_dir),
    nameservers: listUsableNameServers(config),
    taskDnsFile: mesosTaskDnsPath(config.state_dir),
    ranges: listServiceRanges(config),
    mesosAgent: findMesosAgentPort(config),
    clsact: needsEarlyQdisc(config, kernel),
  }));
  return () => describe(config.l4lb_pool, config.l4lb_pool6, config.mesos_agent_access, config.flow_cache);
}

/** Returns undefined on a host without nftables. */
function readLanSettings(config: Config): LanSettings | undefined {
  if (!profileOf(config).nftables) return undefined;
  return {
    clients: splitWords(config.lan_clients),
    dnsAddresses: config.dns === "on" ? listDnsAddresses(config).map(hostPrefix).map(formatPrefix) : [],
    dnsPort: config.dns_port,
    admitsContainers: config.direct_routing === "on",
  };
}

import type { EncryptedRouting } from "../cluster/networks/applied.ts";
import type { Cluster } from "../cluster/networks/cluster.ts";
import { EXCLUSIVE_SCOPE, type OverlayScope } from "../cluster/networks/scope.ts";
import { type CniFileChanges, planCniFileChanges, removeCniFiles, writeCniFiles } from "../cni/managed-files.ts";
import { enableForwarding, FORWARDING } from "../firewall/forwarding/sysctls.ts";
import type { Kernel, Operation } from "../kernel/kernel.ts";
import { ManagedTable } from "../kernel/packet-path/drift/managed-table.ts";
import { MAIN_TABLE } from "../kernel/packet-path/identifiers.ts";
import type { Command } from "../kernel/packet-path/rules/syntax.ts";
import { readRouteVersion } from "../kernel/routing/route-version.ts";
import { FAMILIES, type Family, type Prefix } from "../lib/address.ts";
import { type Clock, systemClock } from "../lib/clock.ts";
import { memoLast, type Revised, sameItems } from "../lib/collections/memo.ts";
import { hasErrno, messageOf, NetError } from "../lib/error.ts";
import type { Log } from "../lib/log.ts";
import { runSteps, type Steps } from "../lib/scheduling/steps.ts";
import { isStorageError } from "../lib/storage/errors.ts";
import type { Files } from "../lib/storage/files.ts";
import { type ContainerServices, generateCniFiles } from "./cni-config.ts";
import { matchRoutingToLinks } from "./encryption/routing.ts";
import { findForeignLeases, findLinkConflicts, findMisplacedBridges, foreignNetworkError } from "./foreign.ts";
import { buildReadyCommands } from "./guard/ready.ts";
import { computeGuards, type GuardRequest, listRestrictedOverlays, withGuards } from "./guard/request.ts";
import { findRouteConflicts, occupiedRouteConflict } from "./host-routes.ts";
import type { IsolationOptions } from "./isolated.ts";
import { ISOLATION_TABLE } from "./isolation.ts";
import { type LanSettings, planLanFilter } from "./lan-filter.ts";
import type { OverlayMetrics } from "./metric.ts";
import { type HostNetworkState, observe, observeLocally, observePeers, readHostLinks } from "./observe.ts";
import { type KernelState, type Plan, planOverlay, planPeers } from "./plan.ts";
import { SERVICE_SETS, type ServiceSets } from "./service-sets.ts";
import { SyncedPeers } from "./synced-peers.ts";
import { SysctlDrift } from "./sysctl-drift.ts";
import { computeDesiredStateInSteps, type DesiredState, type Sysctl } from "./table.ts";
import { collectDesiredStateInput } from "./table-input.ts";
import { guardTunnelSwap } from "./tunnel-swap.ts";

interface CniDirectories {
  readonly dir: string;
  readonly dataDir: string | undefined;
  /** The changes of `dir`. If omitted, every drift check reads the files. */
  readonly changes?: Revised;
}

export interface OverlayOptions {
  readonly kernel: Kernel;
  readonly files: Files;
  readonly clock?: Pick<Clock, "monotonic">;
  readonly metrics: OverlayMetrics;
  /** The CNI configuration and lease directories. If undefined, no files are written. */
  readonly cni: CniDirectories | undefined;
  /** Returns the same object until the services change. */
  readonly services?: () => ContainerServices;
  /** Returns the current reduced path MTUs. See {@link DesiredStateInput.narrow}. */
  readonly narrow?: () => ReadonlyMap<string, number>;
  /** The ranges that the previous run knew to be allocated. */
  readonly allocated?: readonly Prefix[];
  /** Returns the current scope. By default, no other program manages a part of the overlay. */
  readonly scope?: () => OverlayScope;
  /** Returns the current choice of tunnels, or undefined if the node has only VXLAN. */
  readonly encryption?: () => EncryptedRouting | undefined;
  /** Called for a new VXLAN device, before it has addresses and routes. */
  readonly onTunnelCreated?: (dev: string) => void;
  /** Called just before and just after the routes to `destinations` move between the two tunnels. */
  readonly onTunnelSwitch?: (destinations: readonly Prefix[]) => void;
  /** The elements of the isolation table that change with the tasks. By default, no service is shared. */
  readonly serviceSets?: ServiceSets;
  readonly isolation?: () => IsolationOptions;
  /** Returns undefined if the LAN has access. */
  readonly lan?: () => LanSettings | undefined;
  /** Returns true while the forwarding sysctls are left to another program. */
  readonly defersForwarding?: () => boolean;
  /** Enables forwarding behind the transit filter. By default, the host becomes a router, as under DC/OS. */
  readonly enableForwarding?: ((family: Family) => void) | undefined;
  /** Returns the guards that other features need. */
  readonly guards?: () => readonly GuardRequest[];
  /** Returns true if other programs must not be able to change the isolation table. False by default. */
  readonly protectsTable?: () => boolean;
  /** Returns true if the virtual IPs keep working after a ruleset flush. */
  readonly vipsSurviveFlush?: () => boolean;
}

/** The result of one reconciliation pass. */
export interface OverlayReport {
  readonly desired: DesiredState;
  /** True if the last successful pass had the same desired state and settings, so that any change repairs drift. */
  readonly hasSameInputs: boolean;
  /** The applied steps. Empty if the kernel was in sync. */
  readonly plan: Plan;
  /** The links, addresses and routes before the pass. The managed routes may be missing. */
  readonly routes: HostNetworkState["routes"];
  readonly links: HostNetworkState["links"];
  readonly addresses: HostNetworkState["addresses"];
  /** Paths of the CNI configuration files that were written or removed. */
  readonly filesWritten: readonly string[];
  readonly filesRemoved: readonly string[];
  /** The error of a full or read-only disk that prevented an update of the CNI configuration files. */
  readonly fileProblem?: string;
  /** Messages about conflicting resources that were left unchanged. */
  readonly conflicts: readonly string[];
  /** Messages about bridges of other programs whose addresses are outside this node's subnets. */
  readonly misplacedBridges: readonly string[];
}

interface HostReading {
  readonly version: string;
  /** The last comparison of the peers, if it still holds. `known` then lacks the managed routes. */
  readonly synced: SyncedPeers | undefined;
  readonly known: HostNetworkState;
  readonly desired: DesiredState;
  /** Returns `known` with the managed routes. */
  readonly readAllRoutes: () => Steps<HostNetworkState>;
}

/** Keeps a node's kernel state and CNI configuration in sync with the cluster. */
export class OverlayReconciler {
  readonly #options: OverlayOptions;
  /**
   * The cached desired state and its inputs. With thousands of peers, recomputing the state would dominate an idle
   * pass.
   */
  #desiredCache:
    | {
        readonly key: string;
        readonly narrow: string;
        readonly cluster: Cluster;
        readonly desired: DesiredState;
      }
    | undefined;
  /** The inputs of the last successful pass. */
  #appliedInputs: readonly unknown[] = [];
  readonly #table: ManagedTable;
  readonly #cniFiles = memoLast(generateCniFiles);
  /** The inputs of the last drift check that found the CNI files in sync. */
  #syncedFileInputs: readonly unknown[] = [];
  readonly #sysctlDrift: SysctlDrift;
  #syncedPeers: SyncedPeers | undefined;
  /** Set from the end of {@link prepare} until the next pass. */
  #isPrepared = false;

  constructor(options: OverlayOptions) {
    this.#options = options;
    this.#sysctlDrift = new SysctlDrift(options.kernel);
    // A protected table makes a saved ruleset fail to load, which the LAN filter alone does not justify.
    const hasRestrictions = (): boolean =>
      this.#desiredCache === undefined || listRestrictedOverlays(this.#desiredCache.cluster.overlays).length > 0;
    const preventsPlaintext = (): boolean =>
      options.encryption?.()?.mode === "required" && options.vipsSurviveFlush?.() === true;
    const protects = (): boolean => options.protectsTable?.() === true && (hasRestrictions() || preventsPlaintext());
    this.#table = new ManagedTable(options.kernel.nftables, ISOLATION_TABLE, { protects, ignoredSets: SERVICE_SETS });
  }

  /** Protects the isolation table of the previous agent until the first pass. */
  reclaimTable(log: Log): void {
    this.#table.reclaim(log);
  }

  /** Turns a protected isolation table into a plain one. Call this before the process exits. */
  releaseTable(): void {
    this.#table.release();
  }

  /**
   * Reads the kernel once, plans, and applies the plan for the node named `self`. CNI files are written after the local
   * overlay is ready and removed before it is torn down. If `removing` is false, nothing is deleted; pass false while
   * the cluster view may be incomplete.
   * Attempts every step. If any step fails, throws one NetError with the first failure as its cause. Throws `not-found`
   * for an unknown node. If another program manages a conflicting network, changes nothing and throws `conflict`.
   */
  reconcile(cluster: Cluster, self: string, removing = true): OverlayReport {
    const { metrics } = this.#options;
    metrics.passes += 1;
    try {
      return this.#runPass(cluster, self, removing);
    } catch (error) {
      metrics.failedPasses += 1;
      throw error;
    }
  }

  /**
   * Compares the peers in small steps, and changes nothing. If {@link reconcile} follows at once, it applies the
   * result, and the work that remains for it does not grow with the cluster.
   */
  *prepare(cluster: Cluster, self: string): Steps<void> {
    const { kernel } = this.#options;
    const { version, synced, desired, readAllRoutes } = yield* this.#readHost(cluster, self, false);
    if (desired !== synced?.desired) {
      const host = yield* readAllRoutes();
      const observed = yield* observePeers(kernel, host, desired);
      const peers = yield* planPeers(desired, observed);
      const routeConflicts = findRouteConflicts(desired, observed.routes);
      this.#syncedPeers = new SyncedPeers(version, desired, host, { peers, routeConflicts });
    }
    this.#isPrepared = true;
  }

  /**
   * Checks cheaply for drift that Kernel.changed does not cover: the isolation table, sysctls and CNI files. Returns
   * false before the first pass.
   */
  hasDrift(): boolean {
    const desired = this.#desiredCache?.desired;
    if (desired === undefined) return false;
    if (this.#desiredCache?.narrow !== this.#readPathMtus().text) return true;
    if (this.#sysctlDrift.check(desired.sysctls)) return true;
    if (this.#isolationState(desired) !== (desired.isolation.length > 0 ? "fits" : "absent")) return true;
    const fileInputs = [this.#options.cni?.changes?.revision(), desired, this.#options.services?.()];
    if (fileInputs[0] !== undefined && sameItems(fileInputs, this.#syncedFileInputs)) return false;
    const files = this.#planFileChanges(desired);
    const hasDrift = files !== undefined && files.write.length + files.remove.length + files.superseded.length > 0;
    if (!hasDrift) this.#syncedFileInputs = fileInputs;
    return hasDrift;
  }

  #runPass(cluster: Cluster, self: string, removing: boolean): OverlayReport {
    const { kernel, metrics } = this.#options;
    const { hostNetwork, desired, plan: fullPlan } = this.#plan(cluster, self);
    const intended = removing ? fullPlan : withoutRemovals(fullPlan, desired, hostNetwork);
    const failedSteps: FailedStep[] = [];
    const changes = attempt(failedSteps, "read CNI configuration", () => this.#planFileChanges(desired));
    const files = changes === undefined || removing ? changes : { ...changes, remove: [] };
    const apply = (): void => this.#applyPlan(intended, desired, files, failedSteps, removing);
    // The guard creates a bridge.
    if (desired.scope.isTunnelOnly) apply();
    else guardTunnelSwap(kernel, cluster, desired.claimed, hostNetwork.links, intended, apply);
    // The tunnel and the features that wait for a successful pass do not depend on the files.
    const unsaved = failedSteps.filter(({ isFileStep, error }) => isFileStep && isStorageError(error));
    const { plan, failures } = separateOccupiedRoutes(
      intended,
      failedSteps.filter((step) => !unsaved.includes(step)),
    );
    const inputs = [desired, this.#options.services?.(), this.#options.protectsTable?.()];
    const hasSameInputs = sameItems(inputs, this.#appliedInputs);
    this.#updateMetrics(cluster, desired, plan, failures, hasSameInputs);
    const conflicts = [...plan.conflicts, ...(files?.conflicts ?? [])];
    metrics.conflicts = conflicts.length + plan.routeConflicts.length;
    if (failures.length > 0) throw summarizeFailures(failures, cluster.port);
    this.#appliedInputs = inputs;
    const saved = unsaved.length === 0 ? files : undefined;
    return {
      desired,
      hasSameInputs,
      plan,
      routes: hostNetwork.routes,
      links: hostNetwork.links,
      addresses: hostNetwork.addresses,
      filesWritten: saved?.write.map(({ path }) => path) ?? [],
      filesRemoved: [...(saved?.remove ?? []), ...(saved?.superseded ?? [])],
      ...(unsaved[0] && { fileProblem: messageOf(unsaved[0].error) }),
      conflicts,
      misplacedBridges: desired.scope.isTunnelOnly ? findMisplacedBridges(cluster, self, hostNetwork) : [],
    };
  }

  #plan(cluster: Cluster, self: string): { hostNetwork: HostNetworkState; desired: DesiredState; plan: Plan } {
    const { kernel, metrics } = this.#options;
    const isPrepared = this.#isPrepared;
    this.#isPrepared = false;
    const { version, synced, known, desired, readAllRoutes } = runSteps(this.#readHost(cluster, self, isPrepared));
    const foreign = [...findLinkConflicts(cluster, self, desired, known), ...this.#foreignLeases(desired)];
    if (foreign.length > 0) {
      metrics.conflicts = foreign.length;
      throw foreignNetworkError(foreign);
    }
    const isolation = this.#isolationState(desired);
    const localPlan = synced?.planLocally(desired, () => observeLocally(kernel, known, isolation));
    if (localPlan?.peers.length !== 0) this.#syncedPeers = undefined;
    if (localPlan !== undefined) return { hostNetwork: known, desired, plan: localPlan };
    const hostNetwork = runSteps(readAllRoutes());
    const plan = planOverlay(desired, observe(kernel, hostNetwork, desired, isolation));
    this.#syncedPeers = plan.peers.length === 0 ? new SyncedPeers(version, desired, hostNetwork, plan) : undefined;
    return { hostNetwork, desired, plan };
  }

  *#readHost(cluster: Cluster, self: string, isPrepared: boolean): Steps<HostReading> {
    const { kernel, clock = systemClock } = this.#options;
    const version = readRouteVersion(kernel, clock.monotonic());
    const links = readHostLinks(kernel);
    const previous = this.#syncedPeers;
    // A change during the preparation causes another pass.
    const synced = previous?.holds(isPrepared ? previous.version : version, links) ? previous : undefined;
    const readRoutes = () => kernel.inSteps.routes({ table: MAIN_TABLE });
    const known = { ...links, routes: synced?.hostRoutes ?? (yield* readRoutes()) };
    function* readAllRoutes(): Steps<HostNetworkState> {
      return synced === undefined ? known : { ...links, routes: yield* readRoutes() };
    }
    return { version, synced, known, desired: yield* this.#getDesiredState(cluster, self, known), readAllRoutes };
  }

  *#getDesiredState(cluster: Cluster, name: string, hostNetwork: HostNetworkState): Steps<DesiredState> {
    const input = collectDesiredStateInput(cluster, name, hostNetwork);
    const { nodes: narrow, text } = this.#readPathMtus();
    const scope = this.#options.scope?.() ?? EXCLUSIVE_SCOPE;
    const routing = this.#options.encryption?.();
    const encryption = routing && matchRoutingToLinks(routing, hostNetwork.links);
    const tunnels = encryption && { ...encryption, peers: [...encryption.peers], revoked: [...encryption.revoked] };
    const requests = this.#options.guards?.() ?? [];
    const isolation = this.#options.isolation?.();
    const lanSettings = this.#options.lan?.();
    const lan = lanSettings && planLanFilter(lanSettings, input.self, hostNetwork);
    const defersForwarding = this.#options.defersForwarding?.() === true;
    const settings = [scope, requests, tunnels, isolation, lan, defersForwarding];
    const key = JSON.stringify([name, input.underlay, input.ipv6, text, ...settings]);
    if (this.#desiredCache?.cluster !== cluster || this.#desiredCache.key !== key) {
      const allocated = this.#desiredCache?.desired.allocated ?? this.#options.allocated ?? [];
      const state = yield* computeDesiredStateInSteps({
        ...input,
        allocated,
        isolation,
        lan,
        defersForwarding,
        narrow,
        scope,
        encryption,
      });
      const desired = addGuards(state, cluster, requests);
      this.#desiredCache = { key, narrow: text, cluster, desired };
    }
    return this.#desiredCache.desired;
  }

  #readPathMtus(): { readonly nodes: ReadonlyMap<string, number>; readonly text: string } {
    const nodes = this.#options.narrow?.() ?? new Map<string, number>();
    return { nodes, text: JSON.stringify([...nodes]) };
  }

  #foreignLeases(desired: DesiredState): string[] {
    const { files, cni } = this.#options;
    return cni === undefined ? [] : findForeignLeases(files, cni.dataDir, desired);
  }

  #isolationState(desired: DesiredState): KernelState["isolation"] {
    if (desired.scope.isTunnelOnly) return "absent";
    if (desired.isolation.length === 0) return this.#table.exists() ? "differs" : "absent";
    try {
      if (!this.#table.matches(desired.isolation)) return "differs";
      return this.#options.serviceSets?.hasDrift(this.#table.isProtected()) ? "differs" : "fits";
    } catch {
      // The attempt to set up the table reports the error.
      return "differs";
    }
  }

  #planFileChanges(desired: DesiredState): CniFileChanges | undefined {
    const { files, cni } = this.#options;
    if (cni === undefined) return undefined;
    const wanted = this.#cniFiles(desired.networks, cni.dataDir, this.#options.services?.(), cni.dir);
    return planCniFileChanges(files, cni.dir, wanted);
  }

  #applyPlan(
    plan: Plan,
    desired: DesiredState,
    files: CniFileChanges | undefined,
    failures: FailedStep[],
    removing: boolean,
  ): void {
    const { kernel, files: disk, cni } = this.#options;
    const changeFiles = (what: string, change: () => void): boolean => {
      try {
        change();
        return true;
      } catch (error) {
        failures.push({ what, error, isFileStep: true });
        return false;
      }
    };
    if (files !== undefined) changeFiles("remove CNI configuration", () => removeCniFiles(disk, files));
    // If the view is incomplete and no table is needed, an existing table is kept.
    if (removing || desired.isolation.length > 0) {
      attempt(failures, "set up isolation", () => this.#isolate(plan, desired));
    }
    failures.push(...applyOperations(kernel, plan.links));
    for (const step of plan.links) {
      if (step.do === "link.add" && step.link.kind === "vxlan") this.#options.onTunnelCreated?.(step.link.name);
    }
    for (const sysctl of plan.sysctls) attempt(failures, `set ${sysctl.path}`, () => this.#setSysctl(sysctl));
    failures.push(...applyOperations(kernel, plan.local));
    const isLocalReady = failures.length === 0;
    const moving =
      desired.wireguard && plan.peers.flatMap((step) => (step.do === "route.replace" ? step.route.dst : []));
    if (moving?.length) this.#options.onTunnelSwitch?.(moving);
    failures.push(...applyOperations(kernel, plan.peers));
    if (moving?.length) this.#options.onTunnelSwitch?.(moving);
    if (isLocalReady && files !== undefined && cni !== undefined) {
      if (changeFiles("write CNI configuration", () => writeCniFiles(disk, cni.dir, files)))
        this.#options.metrics.files += files.write.length + files.remove.length + files.superseded.length;
    }
  }

  #setSysctl({ path, value }: Sysctl): void {
    const { kernel, enableForwarding: enable = (family) => enableForwarding(kernel, family, () => {}) } = this.#options;
    const family = FAMILIES.find((each) => FORWARDING[each] === path);
    if (family !== undefined) enable(family);
    kernel.setSysctl(path, value);
  }

  #isolate(plan: Plan, desired: DesiredState): void {
    if (desired.isolation.length === 0) this.#options.serviceSets?.clear();
    if (!plan.isolation) {
      this.#options.serviceSets?.follow(this.#desiredCache?.cluster.overlays ?? []);
      return;
    }
    // The table cannot tell whether the service sets differ.
    this.#table.invalidate();
    this.#table.put(desired.isolation, this.#fillServiceSets);
  }

  readonly #fillServiceSets = (): Command[] =>
    this.#options.serviceSets?.fill(this.#desiredCache?.cluster.overlays ?? []) ?? [];

  #updateMetrics(
    cluster: Cluster,
    desired: DesiredState,
    plan: Plan,
    failures: readonly FailedStep[],
    isRepair: boolean,
  ): void {
    const { metrics } = this.#options;
    const isolation = plan.isolation ? 1 : 0;
    const steps = isolation + plan.links.length + plan.sysctls.length + plan.local.length + plan.peers.length;
    const changes = steps - failures.length;
    metrics.changes += changes;
    metrics.refusals += failures.length;
    if (steps === 0) metrics.quietPasses += 1;
    if (isRepair) metrics.repairs += changes;
    metrics.peers = cluster.nodes.length - 1;
    metrics.overlays = desired.networks.length;
    metrics.mtu = desired.mtu.mtu;
  }
}

/** Makes new containers wait for the tables that their network needs, and lets the isolation table end that wait. */
function addGuards(desired: DesiredState, { overlays }: Cluster, requests: readonly GuardRequest[]): DesiredState {
  const guards = computeGuards(overlays, requests);
  if (guards.size === 0 || desired.scope.isTunnelOnly) return desired;
  const ready =
    desired.isolation.length === 0 ? [] : buildReadyCommands(ISOLATION_TABLE, listRestrictedOverlays(overlays));
  return { ...desired, networks: withGuards(desired.networks, guards), isolation: [...desired.isolation, ...ready] };
}

/** Drops the deletions from a plan. Required encryption does not depend on the view, so it still removes VXLAN. */
function withoutRemovals(plan: Plan, desired: DesiredState, { links }: HostNetworkState): Plan {
  const isForbidden = (dev: string) =>
    desired.encryption?.mode === "required" && links.some(({ name, kind }) => name === dev && kind === "vxlan");
  const retained = (operations: readonly Operation[]) =>
    operations.filter((step) => (step.do === "link.delete" ? isForbidden(step.dev) : !step.do.endsWith(".delete")));
  const isolation = desired.isolation.length > 0 && plan.isolation;
  return { ...plan, isolation, links: retained(plan.links), local: retained(plan.local), peers: retained(plan.peers) };
}

interface FailedStep {
  readonly what: string;
  readonly error: unknown;
  readonly operation?: Operation;
  readonly isFileStep?: true;
}

/** Turns the route additions that collided with an unmanaged route into conflicts, so that the pass can succeed. */
function separateOccupiedRoutes(
  plan: Plan,
  failures: readonly FailedStep[],
): { readonly plan: Plan; readonly failures: readonly FailedStep[] } {
  const occupied = failures.flatMap(({ operation, error }) =>
    operation?.do === "route.add" && hasErrno(error, "EEXIST") ? [operation] : [],
  );
  const skipped = new Set<Operation | undefined>(occupied);
  return {
    plan: {
      ...plan,
      peers: plan.peers.filter((operation) => !skipped.has(operation)),
      routeConflicts: [...plan.routeConflicts, ...occupied.map(({ route }) => occupiedRouteConflict(route))],
    },
    failures: failures.filter(({ operation }) => !skipped.has(operation)),
  };
}

function attempt<T>(failures: FailedStep[], what: string, action: () => T): T | undefined {
  try {
    return action();
  } catch (error) {
    failures.push({ what, error });
    return undefined;
  }
}

function applyOperations(kernel: Kernel, operations: readonly Operation[]): FailedStep[] {
  if (operations.length === 0) return [];
  const outcomes = kernel.attempt(operations);
  return operations.flatMap((operation, index) => {
    const error = outcomes[index];
    return error === undefined || isAlreadyDeleted(operation, error) ? [] : [{ what: operation.do, error, operation }];
  });
}

/**
 * Errors that mean an object is already gone. After the kernel state was read, the CNI plugin or an operator may have
 * deleted the object or its link. ENXIO means that an MTU below 1280 has removed IPv6 from the link.
 */
const ALREADY_DELETED_ERRNOS: ReadonlySet<string | undefined> = new Set([
  "ENOENT",
  "ESRCH",
  "ENODEV",
  "EADDRNOTAVAIL",
  "ENXIO",
]);

function isAlreadyDeleted(operation: Operation, error: Error): boolean {
  return operation.do.endsWith(".delete") && error instanceof NetError && ALREADY_DELETED_ERRNOS.has(error.errno);
}

function summarizeFailures(failures: readonly FailedStep[], vxlanPort: number): NetError {
  const first = failures[0];
  const more = failures.length > 1 ? ` (and ${failures.length - 1} more steps failed)` : "";
  return new NetError("kernel", {
    tried: `configure the overlay at step ${first?.what ?? ""}`,
    reason: `${messageOf(first?.error)}${more}`,
    // The kernel binds the port when the VXLAN link comes up.
    remedy: failures.some(({ error, operation }) => operation?.do.startsWith("link.") && hasErrno(error, "EADDRINUSE"))
      ? `find the program or VXLAN link that uses UDP port ${vxlanPort} with \`ss -ulpn sport = :${vxlanPort}\`, and stop or remove it; the agent retries automatically`
      : "the agent retries the failed steps, and has applied the other steps; if the error persists, remove its cause",
    cause: first?.error,
  });
}

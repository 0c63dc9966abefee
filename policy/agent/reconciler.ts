import { hasTable } from "../../agent/cleanup/feature-tables.ts";
import { clusterFeature } from "../../agent/cluster/feature.ts";
import { ENGINE_CONTAINERS } from "../../agent/contracts/containers.ts";
import { CACHED_VERDICTS } from "../../agent/contracts/packet-path.ts";
import type { FeatureContext } from "../../agent/feature.ts";
import { identifyProcess } from "../../agent/host/process.ts";
import type { Cluster } from "../../cluster/networks/cluster.ts";
import type { ClusterSource } from "../../cluster/source.ts";
import { snapshotPath } from "../../cluster/state-paths.ts";
import { MAX_WAIT_MS } from "../../cluster/view/readiness.ts";
import type { Enforcement } from "../../facts/kinds/node.ts";
import type { Cancel } from "../../lib/clock.ts";
import { sameItems } from "../../lib/collections/memo.ts";
import { messageOf } from "../../lib/error.ts";
import { type Controller, startController, startTimer } from "../../lib/scheduling/controller.ts";
import { KERNEL_POLL_MS, RESYNC_MS } from "../../lib/scheduling/rest.ts";
import { runSliced } from "../../lib/scheduling/time-slice.ts";
import { WAKE_UP_MS } from "../../lib/scheduling/wake-ups.ts";
import { writeIfPossible } from "../../lib/storage/errors.ts";
import { overlayFeature } from "../../overlay/agent/feature.ts";
import { guardFeature } from "../../overlay/guard/agent/feature.ts";
import { BRIDGE_NETFILTER_SYSCTL } from "../../overlay/guard/agent/ports.ts";
import { PolicyTable } from "../apply.ts";
import { ESCAPE_REMEDY, findEscapes, formatEscape } from "../escapes.ts";
import type { Policy, PolicySet, Subject } from "../model.ts";
import { POLICY_TABLE } from "../table/objects.ts";
import type { ProxiedPort } from "../table/proxied-ports.ts";
import { ConnectionTracker } from "./connections.ts";
import { listGuardRequests, policyPidPath } from "./guards.ts";
import type { PolicySource } from "./source.ts";
import type { SharedSubjects, SubjectLease } from "./subjects.ts";
import { describeTopology, detectIpvs, type Topology } from "./table-input.ts";

/** Batches a burst of task changes. The first change after a quiet period is applied immediately. */
const MIN_GAP_MS = 20;
const BACKOFF_MS = { first: 200, max: 4000 };
const NO_BRIDGE_NETFILTER = {
  cause: "the kernel module br_netfilter is not loaded, so policies do not apply between containers on one bridge",
  remedy: "run `modprobe br_netfilter` on the node, and list the module in /etc/modules-load.d",
};
/** Stands for the policies of an inherited table until they are known again. */
const ANY_POLICY: Policy = { name: "", mode: "enforce", tasks: {}, tests: [] };
const OPERATION = "enforce the network policies";

export interface ReconcilerOptions {
  readonly context: FeatureContext;
  readonly policies: PolicySource;
  readonly workloads: SharedSubjects;
  readonly report: (enforcement: Enforcement) => void;
  /** Called after the table was removed together with the last policy. */
  readonly onRemoved: () => void;
}

/** Keeps the policy table in sync with the policies, the workloads and the cluster. */
export class PolicyReconciler {
  readonly #options: ReconcilerOptions;
  readonly #source: ClusterSource;
  readonly #table: PolicyTable;
  readonly #lease: SubjectLease;
  readonly #connections: ConnectionTracker;
  readonly #controller: Controller;
  readonly #stopPolling: Cancel;
  readonly #startedAt: number;
  readonly #hasSavedView: boolean;
  /** True if the policies were known when the agent started, so that containers may already depend on them. */
  readonly #isAgentStarting: boolean;
  /** True while the kernel has the table of the agent's previous run. */
  #isInherited: boolean;
  #isWaiting = true;
  /** Undefined at first, because a crashed agent leaves its file behind. */
  #isFollowing: boolean | undefined;
  /** The policies for which the guards were last requested. */
  #guarded: readonly Policy[] | undefined;
  /** True until the overlay's next pass has applied the requested guards. */
  #areGuardsPending = false;
  #cluster: Cluster | undefined;
  /** The live settings on which the topology depends. */
  #settings: string | undefined;
  #topology: Topology | undefined;
  /** Undefined after a change of the workloads. */
  #workloads: readonly Subject[] | undefined;
  #proxiedPorts: readonly ProxiedPort[] = [];
  /** The addresses whose workload has changed since the table's last input. */
  #changedAddresses = new Set<string>();
  /** The other inputs of the rules that the flow cache repeats. Empty if they are unknown. */
  #cachedInputs: readonly unknown[] = [];
  #enforcement: Enforcement = { revision: "" };

  constructor(options: ReconcilerOptions) {
    const { context, policies, workloads } = options;
    const { clock, config, kernel, files, random } = context;
    this.#options = options;
    this.#source = context.get(clusterFeature).source;
    this.#startedAt = clock.monotonic();
    this.#hasSavedView = files.stat(snapshotPath(config.state_dir)) !== undefined;
    this.#isAgentStarting = context.find(overlayFeature) === undefined;
    this.#isInherited = hasTable(context, POLICY_TABLE);
    this.#table = new PolicyTable({
      nftables: kernel.nftables,
      clock,
      isProtectionEnabled: () => config.protect_tables === "on",
    });
    this.#table.reclaim(context.log);
    const listWorkloads = () => this.#lease.index.all();
    this.#connections = new ConnectionTracker(context, this.#source.self.id, listWorkloads);
    this.#lease = workloads.acquire();
    this.#controller = startController(clock, {
      name: "table",
      run: () => this.#reconcile(policies.current()),
      triggers: (request) => [
        this.#lease.index.subscribe((delta) => {
          this.#workloads = undefined;
          this.#connections.noteChange(delta);
          for (const { address } of delta.addresses) this.#changedAddresses.add(address);
          request();
        }),
      ],
      pace: RESYNC_MS,
      minGapMs: MIN_GAP_MS,
      backoff: BACKOFF_MS,
      random,
      onFailure: (error) => this.#reportFailure(error),
    });
    this.#stopPolling = startTimer(clock, "drift", [KERNEL_POLL_MS, 2 * WAKE_UP_MS], () => this.#poll());
    this.#setFollowing(false);
    // The overlay's first pass would otherwise remove the guards of the previous run.
    if (this.#isAgentStarting) this.#requestGuards(policies.current().policies);
  }

  request(): void {
    this.#controller.request();
  }

  overlayApplied(): void {
    this.#areGuardsPending = false;
    this.request();
  }

  followState(): void {
    const hasNewPorts = !Bun.deepEquals(this.#listProxiedPorts(), this.#proxiedPorts);
    if (this.#isWaiting || hasNewPorts || this.#source.current()?.cluster !== this.#cluster) this.request();
  }

  /** Leaves the table in the kernel. */
  async stop(): Promise<void> {
    this.#stopPolling();
    await this.#controller.stop();
    await this.#connections.stop();
    this.#setFollowing(false);
    this.#lease.release();
    this.#table.release();
  }

  #poll(): void {
    try {
      const isFlushed = this.#connections.poll();
      const hasIpvsChanged = detectIpvs(this.#options.context.kernel) !== this.#topology?.site.hasIpvs;
      if (this.#isWaiting || isFlushed || hasIpvsChanged || this.#table.hasDrift()) this.request();
    } catch {
      // The pass reports the error.
      this.request();
    }
  }

  async #reconcile({ revision, policies }: PolicySet): Promise<void> {
    const { context, onRemoved } = this.#options;
    if (policies.length === 0 && this.#options.policies.isComplete()) {
      this.#requestGuards(policies);
      this.#table.remove();
      context.log.info("network policy rules removed");
      context.retries.note(OPERATION, undefined);
      this.#report({ revision });
      onRemoved();
      return;
    }
    const topology = this.#readTopology();
    this.#isWaiting = topology === undefined || policies.length === 0 || !this.#canReplaceTable();
    if (topology === undefined || this.#isWaiting) return this.#reportWaiting();
    await this.#connections.adopt(topology.site, policies, this.#isInherited);
    this.#workloads ??= [...this.#lease.index.all()];
    this.#proxiedPorts = this.#listProxiedPorts();
    const input = { policies, workloads: this.#workloads, nodes: topology.nodes, proxiedPorts: this.#proxiedPorts };
    const [changed, cachedInputs] = [this.#changedAddresses, this.#cachedInputs];
    [this.#changedAddresses, this.#cachedInputs] = [new Set(), []];
    const { isRepair, isRebuilt } = await this.#table.apply(topology.site, input);
    this.#isInherited = false;
    this.#setFollowing(true);
    this.#requestGuards(policies);
    const areGuardsPending = this.#areGuardsPending;
    const inputs = [policies, topology.site, areGuardsPending, ...topology.nodes.values()];
    const hasSameRules = !isRebuilt && sameItems(inputs, cachedInputs);
    if (!hasSameRules || changed.size > 0)
      await CACHED_VERDICTS.read(context.state)?.retire(hasSameRules ? changed : undefined);
    this.#cachedInputs = inputs;
    if (isRepair) context.log.warn("foreign change repaired", { count: 1, objects: [`table inet ${POLICY_TABLE}`] });
    context.retries.note(OPERATION, undefined);
    if (areGuardsPending) return;
    if (revision !== this.#enforcement.revision) context.log.info("network policies applied", { revision });
    const [escaped] = await runSliced(findEscapes(policies, this.#lease.index.localExposures()), context.clock);
    const hasBridgeNetfilter = context.kernel.sysctl(BRIDGE_NETFILTER_SYSCTL) !== undefined;
    if (escaped !== undefined)
      this.#report({ revision, problem: { cause: formatEscape(escaped), remedy: ESCAPE_REMEDY }, isEscaped: true });
    else this.#report({ revision, ...(!hasBridgeNetfilter && { problem: NO_BRIDGE_NETFILTER }) });
  }

  /** Tells the CNI plugin whether the table will notice that an address has a new container. */
  #setFollowing(isFollowing: boolean): void {
    if (isFollowing === this.#isFollowing) return;
    const { files, config } = this.#options.context;
    const path = policyPidPath(config.run_dir);
    writeIfPossible(() => {
      if (isFollowing) files.replace(path, `${process.pid} ${identifyProcess(process.pid)?.start}\n`, 0o644);
      else files.remove(path);
      this.#isFollowing = isFollowing;
    });
  }

  #listProxiedPorts(): readonly ProxiedPort[] {
    return ENGINE_CONTAINERS.read(this.#options.context.state)?.proxiedPorts() ?? [];
  }

  #requestGuards(policies: readonly Policy[]): void {
    const isUnknown = policies.length === 0 && !this.#options.policies.isComplete();
    if (policies === this.#guarded) return;
    this.#guarded = isUnknown ? undefined : policies;
    const guard = this.#options.context.get(guardFeature);
    const before = guard.requests();
    const requests = listGuardRequests(isUnknown ? [ANY_POLICY] : policies, this.#options.context.config.run_dir);
    for (const [owner, request] of Object.entries(requests)) guard.request(owner, request);
    this.#areGuardsPending ||= guard.requests() !== before;
  }

  #readTopology(): Topology | undefined {
    const cluster = this.#source.current()?.cluster;
    const { config, kernel } = this.#options.context;
    const hasIpvs = detectIpvs(kernel);
    const settings = `${config.direct_routing} ${config.mesos_agent_access}`;
    const isCurrent = cluster === this.#cluster && settings === this.#settings;
    if (cluster !== undefined && (!isCurrent || hasIpvs !== this.#topology?.site.hasIpvs)) {
      this.#settings = settings;
      this.#topology = describeTopology(cluster, this.#source.self.id, config, this.#topology, hasIpvs);
    }
    this.#cluster = cluster;
    return this.#topology;
  }

  /** A table that is computed from an incomplete view refuses allowed connections, or lacks a policy. */
  #canReplaceTable(): boolean {
    const { context, policies } = this.#options;
    // After a reboot or a flush, any table is better than none, and containers cannot start without one.
    this.#isInherited &&= hasTable(context, POLICY_TABLE);
    const isKnown = policies.isComplete() && this.#source.current()?.isComplete === true;
    if (!this.#isInherited)
      return this.#isAgentStarting || this.#isOverdue || !this.#isWaiting || this.#lease.index.isComplete;
    // If a local task source stays down, the saved view still has the tasks on which the inherited table is based.
    return isKnown && (this.#lease.index.isComplete || (this.#isOverdue && this.#hasSavedView));
  }

  get #isOverdue(): boolean {
    return this.#options.context.clock.monotonic() - this.#startedAt >= MAX_WAIT_MS;
  }

  #reportWaiting(): void {
    if (!this.#isOverdue) return;
    const problem = {
      cause: "the agent does not know all policies, nodes and tasks yet, so it leaves the policy rules unchanged",
      remedy: "run `dcos-net status` on the node, and check its task sources and its connection to the masters",
    };
    this.#report({ revision: this.#enforcement.revision, problem });
  }

  #reportFailure(error: unknown): void {
    const cause = messageOf(error);
    this.#setFollowing(false);
    this.#options.context.retries.note(OPERATION, cause, "changes of policies and tasks do not take effect");
    const remedy = "check that the node's kernel supports nftables with connection tracking and NAT";
    this.#report({ revision: this.#enforcement.revision, problem: { cause, remedy } });
  }

  #report(enforcement: Enforcement): void {
    if (Bun.deepEquals(enforcement, this.#enforcement)) return;
    this.#enforcement = enforcement;
    this.#options.report(enforcement);
  }
}

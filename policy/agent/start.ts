import { hasTable } from "../../agent/cleanup/feature-tables.ts";
import type { SelectedService } from "../../agent/contracts/selected-services.ts";
import type { FeatureContext, RunningFeature } from "../../agent/feature.ts";
import { policyKind } from "../../cluster/definition/kinds/policy.ts";
import type { ClusterSource } from "../../cluster/source.ts";
import type { Enforcement } from "../../facts/kinds/node.ts";
import { LIMIT } from "../../facts/limit.ts";
import { memoLast } from "../../lib/collections/memo.ts";
import { profileOf } from "../../lib/dcos/profile.ts";
import { NetError } from "../../lib/error.ts";
import { Subscribers } from "../../lib/scheduling/subscribers.ts";
import { forEachSliced } from "../../lib/scheduling/time-slice.ts";
import { findAbsentServices } from "../absent-services.ts";
import type {
  EnforcementBody,
  PolicyChangeBody,
  PolicyListBody,
  PolicyOperations,
  PolicyRequest,
  PolicyReview,
} from "../api/policies.ts";
import type { CheckBody, CheckQuery } from "../api/policy-check.ts";
import { toDocument } from "../format.ts";
import type { Policy, PolicySet } from "../model.ts";
import { selects } from "../selector.ts";
import { createSubjectFinder } from "../subject-finder.ts";
import type { SubjectIndex } from "../subject-index.ts";
import { POLICY_TABLE } from "../table/objects.ts";
import { PolicyAudit } from "./audit/audit.ts";
import { type ChangeContext, changePolicies, reviewPolicies } from "./change.ts";
import { type CheckContext, checkConnection } from "./check.ts";
import { listEnforcement } from "./enforcement.ts";
import { PolicyStore } from "./policy-store.ts";
import { PolicyReconciler } from "./reconciler.ts";
import type { PolicyObservation } from "./rules/policy.ts";
import type { PolicySource } from "./source.ts";
import { SharedSubjects } from "./subjects.ts";
import { describeTopology } from "./table-input.ts";

/** A node is reported once it has been behind for this long. A change or an agent restart takes less time. */
const BEHIND_GRACE_MS = 20_000;

/** Supplies the stored policies to the reconciler, publishes its state, and serves the commands. */
export class RunningPolicies implements RunningFeature, PolicySource, PolicyOperations {
  readonly workloads: SharedSubjects;
  readonly audit: PolicyAudit;
  readonly #context: FeatureContext;
  readonly #source: ClusterSource;
  readonly #store: PolicyStore;
  readonly #changeContext: ChangeContext;
  readonly #listeners = new Subscribers();
  readonly #listEnforcement = memoLast(listEnforcement);
  readonly #findAbsent = memoLast((policies: readonly Policy[], index: SubjectIndex, ..._version: unknown[]) =>
    findAbsentServices(policies, index.all()),
  );
  /** Exists while a policy or the policy table does. Otherwise there are no timers and no index. */
  #reconciler: PolicyReconciler | undefined;
  #hasCheckedTable = false;
  #enforcement: Enforcement = { revision: "" };
  /** The monotonic time at which each node fell behind. */
  #behindSince = new Map<string, number>();

  constructor(context: FeatureContext, source: ClusterSource) {
    const { config, clock, log } = context;
    this.#context = context;
    this.#source = source;
    this.#store = new PolicyStore(source.definition);
    this.workloads = new SharedSubjects(context, source);
    this.audit = new PolicyAudit(context, source, this);
    this.#changeContext = { source, store: this.#store, workloads: this.workloads, config, clock, log };
    const update = () => void context.retries.attempt("load the network policies", () => this.#update());
    context.own(source.definition.onSyncState(update), source.definition.subscribe(policyKind, update));
    update();
  }

  /** Other nodes can ask for denials and the enforcement state at any later time. */
  isBusy(): boolean {
    return true;
  }

  #update(): void {
    const hasLeftovers = !this.#hasCheckedTable && hasTable(this.#context, POLICY_TABLE);
    if (hasLeftovers || (this.current().policies.length > 0 && profileOf(this.#context.config).nftables))
      this.#reconciler ??= this.#startReconciler();
    this.#hasCheckedTable = true;
    this.#reconciler?.request();
    this.#listeners.notify();
    this.#publish();
  }

  current(): PolicySet {
    return this.#store.current();
  }

  isComplete(): boolean {
    const { syncState, storage } = this.#source.definition;
    return (syncState !== "pending" || storage.hasSynced) && storage.unrecoveredFile() === undefined;
  }

  subscribe(listener: () => void): () => void {
    return this.#listeners.add(listener, this.#context.clock);
  }

  async list(): Promise<PolicyListBody> {
    const enforcement = this.enforcement();
    const stored = this.#requirePolicies();
    const workloads = stored.length === 0 ? [] : await this.workloads.use((index) => [...index.all()]);
    const find = createSubjectFinder(workloads);
    const policies: PolicyListBody["policies"][number][] = [];
    await forEachSliced(stored, (policy) => {
      const selected = find(policy.tasks).filter((workload) => selects(policy.tasks, workload)).length;
      policies.push({ document: toDocument(policy), selected });
    });
    return { ...enforcement, policies };
  }

  enforcement(): EnforcementBody {
    const { revision } = this.current();
    return { revision, nodes: this.#listEnforcement(this.#source.facts.view.snapshot().nodes, revision) };
  }

  change(request: PolicyRequest): Promise<PolicyChangeBody> {
    return changePolicies(this.#changeContext, request);
  }

  async check(query: CheckQuery): Promise<CheckBody> {
    this.#requirePolicies();
    const context = this.checkContext();
    if (context === undefined) throw notSyncedError();
    return this.workloads.use((index) => checkConnection({ ...context, index }, query));
  }

  checkContext(): Omit<CheckContext, "index"> | undefined {
    const cluster = this.#source.current()?.cluster;
    if (cluster === undefined) return undefined;
    const { state, config } = this.#context;
    const topology = describeTopology(cluster, this.#source.self.id, config, undefined);
    return { state, cluster, topology, policies: this.current().policies, nodes: this.enforcement().nodes };
  }

  async review(): Promise<PolicyReview> {
    const policies = this.#requirePolicies();
    return reviewPolicies(this.#changeContext, policies, policies);
  }

  observe(): PolicyObservation | undefined {
    const { revision, nodes: all } = this.enforcement();
    // Without policies, only a node that still has rules is a problem.
    const nodes = revision === "" ? all.filter(({ state }) => state === "failed" || state === "behind") : all;
    const now = this.#context.clock.monotonic();
    const behind = nodes.filter(({ state }) => state === "behind");
    this.#behindSince = new Map(behind.map(({ id }) => [id, this.#behindSince.get(id) ?? now]));
    if (nodes.length === 0) return undefined;
    const { policies } = this.current();
    const audit = policies.filter(({ mode }) => mode === "audit").length;
    return {
      policies: { enforce: policies.length - audit, audit },
      absentServices: this.#listAbsentServices(),
      nodes: nodes.map((node) => {
        const since = this.#behindSince.get(node.id);
        return since !== undefined && now - since < BEHIND_GRACE_MS ? { ...node, isRecent: true } : node;
      }),
    };
  }

  #listAbsentServices(): readonly SelectedService[] {
    const index = this.workloads.current;
    if (index?.isComplete !== true) return [];
    // The index can lag behind the inventory, so its state is part of the key.
    return this.#findAbsent(
      this.current().policies,
      index,
      this.#source.facts.view.snapshot().inventory,
      index.isCurrent,
    );
  }

  /** Returns true if a policy may refuse or audit connections to a container address. */
  restrictsIngress(address: string): boolean {
    const { policies } = this.current();
    const workload = this.workloads.current?.at(address);
    const selecting = policies.filter(({ tasks }) => workload === undefined || selects(tasks, workload));
    return selecting.some(({ ingress }) => ingress !== undefined);
  }

  usesTable(): boolean {
    // The rules of the previous run must stay if the policies cannot be loaded.
    return this.#reconciler !== undefined || !this.#hasCheckedTable;
  }

  reload(): void {
    this.#reconciler?.request();
  }

  overlayApplied(): void {
    this.#reconciler?.overlayApplied();
  }

  stateChanged(): void {
    this.#reconciler?.followState();
  }

  async stop(): Promise<void> {
    await this.audit.stop();
    await this.#reconciler?.stop();
  }

  #startReconciler(): PolicyReconciler {
    const onRemoved = (): void => {
      void this.#reconciler?.stop();
      this.#reconciler = undefined;
      this.#publish();
    };
    const report = (enforcement: Enforcement): void => {
      this.#enforcement = enforcement;
      this.#publish();
    };
    return new PolicyReconciler({
      context: this.#context,
      policies: this,
      workloads: this.workloads,
      report,
      onRemoved,
    });
  }

  /** Before its first sync, a node must not report that the cluster has no policies. */
  #requirePolicies(): readonly Policy[] {
    const { syncState, storage } = this.#source.definition;
    if (syncState === "pending" && !storage.hasSynced) throw notSyncedError();
    return this.current().policies;
  }

  #publish(): void {
    const { revision } = this.#enforcement;
    const [unreadable] = this.#store.problems();
    const remedy = "upgrade the node to the newest release in the cluster, or apply the policy again";
    const problem = this.#enforcement.problem ?? (unreadable === undefined ? undefined : { cause: unreadable, remedy });
    const limit = (text: string): string => text.slice(0, LIMIT.text);
    const published = problem && { problem: { cause: limit(problem.cause), remedy: limit(problem.remedy) } };
    const isIdle = revision === "" && problem === undefined;
    this.#source.publishFields({ policy: isIdle ? undefined : { ...this.#enforcement, ...published } });
  }
}

function notSyncedError(): NetError {
  const reason = "this node has not completed its initial sync with the cluster";
  return new NetError("unavailable", { tried: "read the policies", reason, remedy: "try again in a few seconds" });
}

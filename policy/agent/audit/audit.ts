import type { Refusals } from "../../../agent/contracts/refusals.ts";
import type { FeatureContext } from "../../../agent/feature.ts";
import type { ClusterSource } from "../../../cluster/source.ts";
import { profileOf } from "../../../lib/dcos/profile.ts";
import { NetError } from "../../../lib/error.ts";
import { truncateList } from "../../../lib/log.ts";
import { runSliced } from "../../../lib/scheduling/time-slice.ts";
import type { EnforcementBody } from "../../api/policies.ts";
import type {
  AuditObservation,
  AuditOperations,
  DenialEntry,
  DenialsBody,
  SuggestionsBody,
} from "../../api/policy-audit.ts";
import { unknownPolicyError } from "../../change.ts";
import { type DenialFilter, formatDeniedPort, formatParty } from "../../denials/denial.ts";
import { DenialLog } from "../../denials/log.ts";
import { mergeReplicas } from "../../denials/replicas.ts";
import { toDocument } from "../../format.ts";
import { suggestPolicies } from "../../suggest/suggest.ts";
import { toTopology } from "../change.ts";
import type { CheckContext } from "../check.ts";
import type { PolicySource } from "../source.ts";
import type { SharedSubjects } from "../subjects.ts";
import { answerDenials, type Gathered, gatherDenials, LIST_DENIALS } from "./gather.ts";
import { DenialRecorder } from "./recorder.ts";
import { denialLogPath } from "./saved-log.ts";

interface Policies extends PolicySource {
  readonly workloads: SharedSubjects;
  enforcement(): EnforcementBody;
  /** Returns undefined until the cluster is known. */
  checkContext(): Omit<CheckContext, "index"> | undefined;
}

const MAX_OMITTED_SHOWN = 50;

/** Records this node's denials while policies exist, and serves `policy denied` and `policy suggest`. */
export class PolicyAudit implements AuditOperations {
  readonly #context: FeatureContext;
  readonly #source: ClusterSource;
  readonly #policies: Policies;
  #recorder: DenialRecorder | undefined;

  constructor(context: FeatureContext, source: ClusterSource, policies: Policies) {
    this.#context = context;
    this.#source = source;
    this.#policies = policies;
    context.own(
      policies.subscribe(() => this.#update()),
      source.rpc.handle(LIST_DENIALS, async (filter) => {
        const { log, hasTable } = (await this.#recorder?.read()) ?? { log: new DenialLog(), hasTable: false };
        return answerDenials(log, hasTable, filter, context.clock.now());
      }),
    );
  }

  observe(): AuditObservation | undefined {
    return this.#recorder?.observe();
  }

  /** The result uses the current policies and cluster, so callers must not keep it. */
  refusals(): Refusals | undefined {
    const recorder = this.#recorder;
    const context = recorder && this.#policies.checkContext();
    if (recorder === undefined || context === undefined) return undefined;
    return { find: (flow) => recorder.findRefusal(context, flow), refresh: () => recorder.collectQuietly() };
  }

  async listDenials(filter: DenialFilter, limit: number): Promise<DenialsBody> {
    const { entries, ...coverage } = await this.#gather(filter);
    const { policies } = this.#policies.current();
    // A removed policy can still have entries, but a name without any is probably misspelled.
    if (entries.length === 0) this.#requirePolicy("list the denials", filter.policy);
    const merged = await mergeReplicas(entries, policies);
    const denials = merged.slice(0, limit).map(
      ({ denial, ...rest }): DenialEntry => ({
        ...denial,
        lastSeen: new Date(denial.lastSeen).toISOString(),
        ...rest,
      }),
    );
    return { ...coverage, total: merged.length, denials };
  }

  async suggest(filter: Pick<DenialFilter, "policy" | "maxAgeMs">, enforce: boolean): Promise<SuggestionsBody> {
    const tried = "suggest policies";
    this.#requirePolicy(tried, filter.policy);
    if (!this.#policies.current().policies.some(({ mode }) => mode === "audit")) {
      const remedy = "apply a policy with `mode: audit` and `ingress: []`, and let the tasks run";
      throw new NetError("not-found", { tried, reason: "the cluster has no audit policy", remedy });
    }
    const { entries, ...coverage } = await this.#gather({ ...filter, outcome: "audited" });
    const steps = suggestPolicies({
      policies: this.#policies.current().policies,
      denials: entries.map(({ denial }) => denial),
      enforce,
      topology: toTopology(this.#source.current()?.cluster, this.#context.config),
    });
    const { policies, omitted, failedTests } = await runSliced(steps, this.#context.clock);
    const byReason = [...Map.groupBy(omitted, ({ reason }) => reason)].map(([reason, group]) => {
      const lines = group.map(
        ({ denial }) => `${formatParty(denial.client)} to ${formatParty(denial.server)} ${formatDeniedPort(denial)}`,
      );
      return { reason, traffic: truncateList([...new Set(lines)].sort(), MAX_OMITTED_SHOWN) };
    });
    return { ...coverage, policies: policies.map(toDocument), omitted: byReason, failedTests };
  }

  async stop(): Promise<void> {
    await this.#recorder?.stop(true);
  }

  #requirePolicy(tried: string, name: string | undefined): void {
    const names = this.#policies.current().policies.map((policy) => policy.name);
    if (name !== undefined && !names.includes(name)) throw unknownPolicyError(tried, name, names);
  }

  async #gather(filter: DenialFilter): Promise<Gathered> {
    const { revision, nodes } = this.#policies.enforcement();
    return gatherDenials({ rpc: this.#source.rpc, clock: this.#context.clock }, revision === "" ? [] : nodes, filter);
  }

  #update(): void {
    const { config, files, retries } = this.#context;
    const { policies } = this.#policies.current();
    if (policies.length > 0 && profileOf(config).nftables) {
      this.#recorder ??= new DenialRecorder(this.#context, this.#source, this.#policies.workloads.acquire());
      this.#recorder.setPolicies(policies);
    } else if (this.#policies.isComplete()) {
      const stopped = this.#recorder?.stop(false);
      const remove = () => files.remove(denialLogPath(config.state_dir));
      this.#recorder = undefined;
      // Remove the file at once, so that a new recorder starts empty, and again after a save that is in progress.
      void retries.attempt("remove the saved denials", async () => {
        if (this.#recorder === undefined) remove();
        await stopped;
        if (this.#recorder === undefined) remove();
      });
    }
  }
}

import type { Flow, Refusal } from "../../../agent/contracts/refusals.ts";
import type { FeatureContext } from "../../../agent/feature.ts";
import type { ClusterSource } from "../../../cluster/source.ts";
import { readTimedSet } from "../../../kernel/nft/timed-set.ts";
import type { Cancel } from "../../../lib/clock.ts";
import { messageOf, NetError } from "../../../lib/error.ts";
import { startTimer } from "../../../lib/scheduling/controller.ts";
import { ProblemRegistry } from "../../../lib/scheduling/problems.ts";
import { DENIAL_LISTENERS } from "../../api/policies.ts";
import type { AuditObservation } from "../../api/policy-audit.ts";
import { DenialLog } from "../../denials/log.ts";
import { PartyResolver } from "../../denials/parties.ts";
import type { Policy } from "../../model.ts";
import { formatSubject } from "../../selector.ts";
import { POLICY_TABLE } from "../../table/objects.ts";
import type { CheckContext } from "../check.ts";
import { createLocator } from "../locator.ts";
import type { SubjectLease } from "../subjects.ts";
import { DenialCollector } from "./collector.ts";
import { ExecutorDenials } from "./executor-denials.ts";
import { RefusalFinder } from "./refusals.ts";
import { denialLogPath, readDenialLog, type SavedLog, writeDenialLog } from "./saved-log.ts";

const COLLECT_INTERVAL_MS = 15_000;
/** After a crash, the kernel's counters still cover this time. A power loss discards it. */
const SAVE_INTERVAL_MS = 300_000;
/** The number of policy versions among which the cause of a denial is looked up. */
const RECENT_VERSIONS = 4;

/** Records this node's denials while policies exist. */
export class DenialRecorder {
  readonly #context: FeatureContext;
  readonly #source: ClusterSource;
  readonly #lease: SubjectLease;
  readonly #executors: ExecutorDenials;
  readonly #parties: PartyResolver;
  readonly #refusals = new RefusalFinder();
  readonly #cancels: Cancel[];
  readonly #loading: Promise<{ readonly log: DenialLog; readonly collector: DenialCollector }>;
  #collector: DenialCollector | undefined;
  #recent: readonly (readonly Policy[])[] = [];
  #savedVersion = 0;
  #saving: Promise<void> = Promise.resolve();
  readonly #lastProblem = new ProblemRegistry();

  constructor(context: FeatureContext, source: ClusterSource, lease: SubjectLease) {
    const { clock } = context;
    this.#context = context;
    this.#source = source;
    this.#lease = lease;
    this.#executors = new ExecutorDenials(context.config, source.self.id);
    const parties = new PartyResolver({ index: lease.index, ...createLocator(source, context.config) });
    this.#parties = parties;
    this.#loading = this.#restore().then(({ log, collectedAt }) => {
      this.#collector = new DenialCollector({
        log,
        restoredUntil: collectedAt,
        readSet: (name) => readTimedSet("inet", POLICY_TABLE, name),
        parties,
        recentPolicies: () => this.#recent,
        onRefused: (denial) => {
          this.#executors.note(denial);
          this.#refusals.note(denial);
          for (const listener of DENIAL_LISTENERS.list(context.features)) listener(context.state, denial);
        },
        clock,
      });
      return { log, collector: this.#collector };
    });
    this.#cancels = [
      lease.index.subscribe((delta) => parties.remember(delta, clock.now())),
      startTimer(clock, "denials", COLLECT_INTERVAL_MS, () => this.collectQuietly()),
      startTimer(clock, "denials-file", SAVE_INTERVAL_MS, () => this.#save()),
    ];
  }

  setPolicies(policies: readonly Policy[]): void {
    if (policies !== this.#recent[0]) this.#recent = [policies, ...this.#recent].slice(0, RECENT_VERSIONS);
  }

  /** Returns the log with all traffic so far. `hasTable` is false if the kernel has no policy rules. */
  async read(): Promise<{ readonly log: DenialLog; readonly hasTable: boolean }> {
    const { log, collector } = await this.#loading;
    // Until then, the traffic of known tasks would be recorded with bare addresses.
    if (this.#lease.index.isComplete) return { log, hasTable: await collector.collect() };
    throw new NetError("unavailable", { tried: "read the denials", reason: "the agent is still loading the tasks" });
  }

  findRefusal(context: Omit<CheckContext, "index">, flow: Flow): Refusal | undefined {
    const now = this.#context.clock.now();
    // A short job can end before its failed connections are read.
    const index: CheckContext["index"] = {
      at: (address) => this.#parties.holderAt(address, now),
      onNode: (node) => this.#lease.index.onNode(node),
    };
    return this.#refusals.find({ ...context, index }, flow, now);
  }

  observe(): AuditObservation | undefined {
    const local = this.#lease.index.onNode(this.#source.self.id);
    const truncated = [...new Set(local.filter(({ omittedLabels }) => omittedLabels > 0).map(formatSubject))].sort();
    const executors = this.#executors.list(this.#recent[0] ?? [], this.#context.clock.now());
    return this.#collector && { ...this.#collector.observe(), truncated, ...executors };
  }

  /** With `keepsLog`, the next start continues the log. Otherwise the caller removes the file afterwards. */
  async stop(keepsLog: boolean): Promise<void> {
    for (const cancel of this.#cancels) cancel();
    if (keepsLog) await this.collectQuietly();
    this.#lease.release();
    await (keepsLog ? this.#save() : this.#saving);
  }

  async collectQuietly(): Promise<void> {
    if (!this.#lease.index.isComplete) return;
    const problem = await this.read().then(() => undefined, messageOf);
    if (this.#lastProblem.note(problem)) this.#context.log.warn("denials not read", { problem });
  }

  async #restore(): Promise<SavedLog> {
    const { files, config, clock, log } = this.#context;
    try {
      return await readDenialLog(files, denialLogPath(config.state_dir));
    } catch (error) {
      log.warn("saved denials discarded", { problem: messageOf(error) });
      const empty = new DenialLog();
      for (const outcome of ["refused", "audited"] as const) empty.noteOverflow(outcome, clock.now());
      return { log: empty, collectedAt: 0 };
    }
  }

  #save(): Promise<void> {
    const { files, config } = this.#context;
    this.#saving = this.#saving
      .then(async () => {
        const { log, collector } = await this.#loading;
        const { version, collectedAt } = collector;
        if (version === this.#savedVersion) return;
        await writeDenialLog(files, denialLogPath(config.state_dir), { log, collectedAt });
        this.#savedVersion = version;
      })
      .catch((error) => this.#context.log.warn("denials not saved", { problem: messageOf(error) }));
    return this.#saving;
  }
}

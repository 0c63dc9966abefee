import type { Cancel } from "../../../lib/clock.ts";
import { NetError } from "../../../lib/error.ts";
import { type ContainerRecord, NOMAD_RUNTIME } from "../../../lib/host/container-records.ts";
import { Subscribers } from "../../../lib/scheduling/subscribers.ts";
import type { Services } from "../../../lib/services.ts";
import { keyOfTask, type Task } from "../../task.ts";
import type { LocalAgent } from "../agent.ts";
import type { LocalOverlays } from "../overlays.ts";
import { Problems } from "../problems.ts";
import { diffTasks, isEmptyDelta, type Source, type SourceSink, type TaskMap } from "../source.ts";
import type { NomadApiOptions } from "./api.ts";
import type { LocalAllocations } from "./docker-task.ts";
import { shortenAllocationId } from "./ids.ts";
import type { Allocation } from "./responses.ts";
import { buildTasks, lacksRecord, readRecordNames } from "./tasks.ts";
import type { AllocationWatcher } from "./watcher.ts";

export interface NomadSourceOptions extends NomadApiOptions, Pick<Services, "random"> {
  readonly agent: LocalAgent;
  readonly overlays: LocalOverlays;
  /** Lists the tasks that this node published earlier in this boot. Called once, at the start. */
  readonly listPrevious: () => readonly Task[];
}

const API_SUBJECT = "api";
/** After a reboot, the servers list allocations as running before the client has attached them again. */
export const RECOVERY_MS = 120_000;

/**
 * Reports this node's Nomad allocations. The CNI records provide the allocations on overlays. If `nomad_address` is
 * set, the local client's API adds services, health and the allocations in other network modes.
 */
export class NomadSource implements Source, LocalAllocations {
  readonly name = NOMAD_RUNTIME;
  readonly #options: NomadSourceOptions;
  readonly #listeners = new Subscribers();
  /** The sink shows one problem, and an invalid tag must not hide an outage. */
  readonly #problems = new Problems(
    (error) => {
      this.#sink?.problem(error);
      if (this.#apiProblem !== undefined && this.#apiProblem !== error) this.#sink?.problemResolved?.(this.#apiProblem);
    },
    (rest) => this.#sink?.problemResolved?.(this.#apiProblem ?? rest),
  );
  #apiProblem: NetError | undefined;
  /** The records by allocation ID. Undefined until the CNI source has read them. */
  #records: ReadonlyMap<string, readonly ContainerRecord[]> | undefined;
  /** The allocations that have had a record, while Nomad lists them. */
  #recorded: ReadonlySet<string> = new Set();
  #ownTasks: ReadonlyMap<string, Task> = new Map();
  /** Undefined until the first report. */
  #tasks: TaskMap | undefined;
  #watcher: AllocationWatcher | undefined;
  #sink: SourceSink | undefined;
  #unsubscribe: (() => void) | undefined;
  /** Set until {@link RECOVERY_MS} have passed. */
  #cancelRecovery: Cancel | undefined;

  constructor(options: NomadSourceOptions) {
    this.#options = options;
  }

  get isIdle(): boolean {
    return this.#options.config.nomad_address === "" && !this.#records?.size;
  }

  start(sink: SourceSink): void {
    const { config, clock, random, overlays, listPrevious } = this.#options;
    this.#sink = sink;
    if (config.nomad_address !== "") {
      const { NomadApi } = require("./api.ts") as typeof import("./api.ts");
      const { AllocationWatcher } = require("./watcher.ts") as typeof import("./watcher.ts");
      this.#unsubscribe = overlays.subscribe(() => this.#report());
      this.#cancelRecovery = clock.schedule(RECOVERY_MS, () => {
        this.#cancelRecovery = undefined;
        this.#report();
      });
      this.#watcher = new AllocationWatcher({
        api: new NomadApi(this.#options),
        previous: listPrevious(),
        listRecorded: () => [...(this.#records?.values() ?? [])].flat().map(readRecordNames),
        onChange: () => this.#report(),
        clock,
        random,
      });
    }
    this.#report();
  }

  async stop(): Promise<void> {
    this.#sink = undefined;
    this.#unsubscribe?.();
    this.#cancelRecovery?.();
    await this.#watcher?.stop();
  }

  /** Replaces the records of the attached allocations. The source reports no task before the first call. */
  setRecords(records: readonly ContainerRecord[]): void {
    const byId = Map.groupBy(records, ({ id }) => id);
    if (Bun.deepEquals(byId, this.#records)) return;
    this.#records = byId;
    this.#watcher?.review();
    this.#report();
  }

  find(allocationId: string): Task | undefined {
    return this.#ownTasks.get(allocationId);
  }

  subscribe(listener: () => void): () => void {
    return this.#listeners.add(listener);
  }

  listTaskProblems(): readonly NetError[] {
    return this.#problems.list((subject) => subject !== API_SUBJECT);
  }

  #report(): void {
    const [records, sink, watcher] = [this.#records, this.#sink, this.#watcher];
    if (records === undefined || sink === undefined) return;
    const { agent, overlays } = this.#options;
    const context = { agent, overlays, isCurrent: watcher?.isCurrent === true };
    const ids = new Set([...records.keys(), ...(watcher?.states.keys() ?? [])]);
    this.#recorded = new Set(ids.values().filter((id) => records.has(id) || this.#recorded.has(id)));
    const [tasks, ownTasks, problems] = [new Map<string, Task>(), new Map<string, Task>(), [] as NetError[]];
    for (const id of ids) {
      const state = watcher?.states.get(id);
      const built = buildTasks(records.get(id) ?? [], state, context);
      for (const task of built.tasks) tasks.set(keyOfTask(task), task);
      if (built.tasks[0] !== undefined) ownTasks.set(id, built.tasks[0]);
      problems.push(...built.problems);
      const isExcused = this.#cancelRecovery !== undefined || this.#recorded.has(id);
      if (state?.allocation && !isExcused && lacksRecord(state.allocation, overlays))
        problems.push(missingRecordError(state.allocation));
    }
    const delta = this.#tasks && diffTasks(this.#tasks, tasks);
    [this.#tasks, this.#ownTasks] = [tasks, ownTasks];
    if (delta === undefined) sink.replace([...tasks.values()]);
    else if (!isEmptyDelta(delta)) sink.change(delta);
    if (delta === undefined || !isEmptyDelta(delta)) this.#listeners.notify();
    this.#apiProblem = watcher?.problem;
    for (const problem of problems) this.#problems.note(problem.message, problem);
    this.#problems.set(API_SUBJECT, this.#apiProblem);
    this.#problems.retain(new Set([API_SUBJECT, ...problems.map(({ message }) => message)]));
  }
}

function missingRecordError({ id }: Allocation): NetError {
  const shortId = shortenAllocationId(id);
  return new NetError("invalid", {
    tried: `register Nomad allocation ${shortId}`,
    reason: "the allocation has lost its network, or was attached without a record",
    remedy: `replace it with \`nomad alloc stop ${shortId}\``,
  });
}

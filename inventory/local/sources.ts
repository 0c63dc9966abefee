import type { Cancel } from "../../lib/clock.ts";
import type { Changes } from "../../lib/collections/delta.ts";
import type { NetError } from "../../lib/error.ts";
import { startTimer } from "../../lib/scheduling/controller.ts";
import { ProblemRegistry } from "../../lib/scheduling/problems.ts";
import { WATCHFUL_REST_MS } from "../../lib/scheduling/rest.ts";
import { WorkQueue } from "../../lib/scheduling/work-queue.ts";
import type { Services } from "../../lib/services.ts";
import type { LocalAgent } from "../adapters/agent.ts";
import type { ContainerInspection } from "../adapters/docker/container.ts";
import type { PreviousReports } from "../adapters/docker/labels.ts";
import type { FindLocalPorts } from "../adapters/docker/ports.ts";
import type { ForeignProjects } from "../adapters/docker/projects.ts";
import type { LocalOverlays } from "../adapters/overlays.ts";
import type { TaskSettings } from "../adapters/settings.ts";
import {
  type ContainerDelta,
  isPolled,
  type LeadingMaster,
  type Source,
  type SourceSink,
  type TaskDelta,
  type TaskEnd,
} from "../adapters/source.ts";
import { keyOfTask, type RegisteredTask, type Task, taskKey } from "../task.ts";
import { MesosAuthority } from "./mesos-authority.ts";
import type { RecordPublisher, Reporter } from "./reporter.ts";
import { createPublishingSink, type PublishingSink } from "./sink.ts";
import { type Suspects, TaskEnds } from "./task-ends.ts";
import type { TaskLinks } from "./task-links.ts";

/** Dependencies of a task source. */
export interface SourceOptions extends Pick<Services, "files" | "clock" | "random"> {
  readonly config: TaskSettings;
  /** The agent ID and addresses to record in local tasks. */
  readonly agent: LocalAgent;
  readonly overlays: LocalOverlays;
  readonly findLocalPorts?: FindLocalPorts | undefined;
  readonly foreignProjects?: ForeignProjects;
  readonly bootId: string;
  /** Returns true while any node in the cluster receives updates from a Mesos master. */
  readonly hasMasterStream: () => boolean;
  /** Returns the addresses of all DC/OS masters. Absent unless the host was migrated from DC/OS. */
  readonly dcosMasters?: (() => readonly string[]) | undefined;
  /** Set if this node can subscribe to the Mesos master in place of the masters. See `needsStandby`. */
  readonly needsStandby?: ((isSubscribed: boolean) => boolean) | undefined;
}

/** The tasks that a reboot ended. A Mesos master reports them as running until the Mesos agent registers again. */
export interface PreviousBoot {
  /** The last time at which the previous boot is known to have run, in the same unit as `Task.at`. */
  readonly lastSeenAt: number;
  /** The host's addresses during the previous boot. */
  readonly addresses: readonly string[];
  readonly mesosTasks: readonly TaskEnd[];
  /** The discarded reports. A container that starts again has the same labels, but its image may be gone. */
  readonly reports: PreviousReports;
}

export interface TaskSourcesOptions extends Pick<Services, "log" | "clock"> {
  readonly sources: readonly Source[];
  readonly member: Reporter;
  readonly links?: TaskLinks;
  readonly previousBoot?: PreviousBoot | undefined;
  /** True if hosts with running tasks can become nodes, as during a migration from DC/OS. */
  readonly expectsNewNodes?: boolean;
  /**
   * Publishes this node's authority claim, which lists the task lists that are complete. Called after the corresponding
   * tasks are published.
   */
  readonly claim: (authority: TaskAuthority) => void;
  /** Called when a source fails or recovers. */
  readonly onProblem?: (() => void) | undefined;
}

/** Identifies the Mesos agents and master for which this node has a complete task list. */
export interface TaskAuthority {
  /** IDs of the agents whose complete task lists this node publishes. */
  readonly agents: readonly string[];
  /**
   * Set while this node publishes a complete snapshot from the leading Mesos master. The value is the snapshot's
   * arrival time, as Unix time in milliseconds. The latest snapshot in the cluster is authoritative.
   */
  readonly masterSince?: number;
  /** Set while the master's event stream keeps that snapshot current. */
  readonly streaming?: boolean;
  /** Set if the node compares its Mesos agent with the masters itself. Otherwise, the masters audit its tasks. */
  readonly arbitrates?: boolean;
  /** The leading Mesos master, as discovered by this node. */
  readonly leading?: LeadingMaster;
}

/** The status of a task source. */
export interface SourceReport {
  readonly name: string;
  readonly tasks: number;
  readonly problem: string | undefined;
  /** The latest problems that affect only one task. `problem` can be one of them. Absent if there is none. */
  readonly taskProblems?: readonly string[];
  readonly notice?: string;
}

const MAX_TASK_PROBLEMS = 20;

/** If a network policy still exists, the agent reads the leases again within this time after its start. */
const LEASE_GRACE_MS = 120_000;
/** Interval between audits of other nodes' Mesos reports. Must exceed the delay of any Mesos update. */
const AUDIT_MS = 30_000;
/** Tasks per batch. One batch takes a few milliseconds, including the DNS and virtual IP updates. */
const BATCH_SIZE = 32;
/** Retry interval for writes that gossip rejected. */
const RETRY_MS = 2000;

/** Runs this node's task sources and publishes their tasks. */
export class TaskSources {
  readonly #options: TaskSourcesOptions;
  readonly #running: readonly RunningSource[];
  readonly #ends: TaskEnds;
  readonly #cancels: Cancel[] = [];
  readonly #startedAt: number;
  #mesos: MesosAuthority | undefined;
  readonly #lastPublishError = new ProblemRegistry();

  constructor(options: TaskSourcesOptions) {
    this.#options = options;
    const { member, clock, log, expectsNewNodes } = options;
    this.#startedAt = clock.monotonic();
    const { id: owner, publisher, view } = member;
    this.#ends = new TaskEnds({ owner, publisher, view, clock, expectsNewNodes });
    const { onProblem = () => {} } = options;
    const parts = { publisher, ends: this.#ends, clock, log, onProblem };
    const onUpdate = (): void => this.#onUpdate();
    this.#running = options.sources.map((source) => new RunningSource({ ...parts, source, onUpdate }));
  }

  start(): void {
    const { member, clock } = this.#options;
    this.#cancels.push(
      member.view.subscribe(({ registrations }) => this.#pollIfMasterIsAhead(registrations)),
      startTimer(clock, "task-retries", [RETRY_MS, WATCHFUL_REST_MS], () => this.#retry()),
      startTimer(clock, "task-audit", AUDIT_MS, () => {
        for (const running of this.#running) running.audit();
      }),
    );
    this.#endPreviousBootTasks();
    for (const running of this.#running) running.source.start(this.#createSink(running));
    this.#onUpdate();
  }

  /** True once every source has published its tasks or reported a problem. */
  get haveReported(): boolean {
    return this.#running.every((running) => running.hasStarted || running.report().problem !== undefined);
  }

  /** True while a large update of a source is being published in batches. */
  get isPublishing(): boolean {
    return this.#running.some(({ isPublishing }) => isPublishing);
  }

  containers(): readonly ContainerInspection[] {
    return this.#options.sources.find((source) => source.containers !== undefined)?.containers?.() ?? [];
  }

  reports(): SourceReport[] {
    const refused = this.#options.member.publisher.problem?.message;
    return this.#running
      .filter(({ source }) => source.isIdle !== true)
      .map((running) => {
        const report = running.report();
        return running.isEmpty || refused === undefined ? report : { ...report, problem: report.problem ?? refused };
      });
  }

  async stop(): Promise<void> {
    for (const cancel of this.#cancels) cancel();
    this.#ends.stop();
    for (const running of this.#running) running.stop();
    await Promise.all(this.#running.map(({ source }) => source.stop()));
    const { tasks, workloads } = this.#options.member.publisher;
    tasks.retire();
    workloads.retireContainers();
  }

  #createSink(sink: RunningSource): SourceSink {
    const { source } = sink;
    if (!isPolled(source)) return sink;
    const { member, clock, previousBoot } = this.#options;
    const rebootedAt = previousBoot?.lastSeenAt;
    this.#mesos = new MesosAuthority({ source, sink, member, ends: this.#ends, clock, rebootedAt });
    return this.#mesos;
  }

  /**
   * Runs after each source update. Once every source has delivered a full list, withdraws what only the previous run or
   * the replaced sources have reported. The authority claim stays unchanged while an update is being published.
   */
  #onUpdate(): void {
    if (this.isPublishing) return;
    const { claim, clock, member, links } = this.#options;
    const { tasks, workloads } = member.publisher;
    claim(this.#authority());
    const haveStarted = this.#running.every(({ hasStarted }) => hasStarted);
    links?.followSources(haveStarted);
    const waiting = member.publisher.waiting;
    // A stopped Docker engine must not preserve the names of other runtimes' containers.
    for (const { hasStarted, source } of this.#running)
      if (hasStarted && source.containerPrefix !== undefined) workloads.dropInheritedContainers(source.containerPrefix);
    if (haveStarted) {
      tasks.dropRetired();
      workloads.dropInheritedTasks();
      workloads.dropInheritedContainers();
      if (clock.monotonic() - this.#startedAt >= LEASE_GRACE_MS) workloads.dropInheritedLeases();
    }
    if (member.publisher.waiting > waiting) member.publisher.flush();
  }

  /** Overrides the Mesos masters' reports of the tasks that ran on this host before it rebooted. */
  #endPreviousBootTasks(): void {
    if (this.#options.previousBoot === undefined) return;
    const { lastSeenAt, addresses, mesosTasks } = this.#options.previousBoot;
    for (const address of addresses) this.#ends.endMissing(address, lastSeenAt, () => false);
    this.#ends.ended(mesosTasks, "node");
  }

  /** Polls the local Mesos agent immediately if a Mesos master reports a newer state for one of that agent's tasks. */
  #pollIfMasterIsAhead(tasks: Changes<RegisteredTask>): void {
    const updatedTasks = [...tasks.added.map(({ value }) => value), ...tasks.changed.map(({ after }) => after)];
    const agents = new Set(updatedTasks.flatMap(({ body }) => (body.observer === "master" ? body.agent.id : [])));
    if (agents.size === 0) return;
    for (const { source } of this.#running) {
      if (source.authority?.().agents?.some((agent) => agents.has(agent))) source.pollNow?.();
    }
  }

  /** Retries pending writes and refreshes the authority claim, which can change without a task update. */
  #retry(): void {
    const { publisher } = this.#options.member;
    if (publisher.waiting > 0) publisher.flush();
    this.#onUpdate();
    this.#mesos?.review();
    const problem = publisher.problem?.message;
    if (this.#lastPublishError.note(problem)) {
      this.#options.log.error("facts not published", { waiting: publisher.waiting, problem });
    }
  }

  /** Returns this node's authority. No task list is declared complete while writes are pending. */
  #authority(): TaskAuthority {
    const authorities = this.#running.flatMap(({ source }) => source.authority?.() ?? []);
    const leading = authorities.flatMap((authority) => authority.leading ?? []).at(-1);
    const common = { ...(leading && { leading }), ...(this.#mesos && { arbitrates: true }) };
    if (this.#options.member.publisher.waiting > 0) return { agents: [], ...common };
    const since = authorities.flatMap(({ masterSince }) => masterSince ?? []);
    return {
      agents: authorities.flatMap(({ agents = [] }) => agents),
      ...(since.length === 0 ? {} : { masterSince: Math.max(...since) }),
      ...(authorities.some(({ isStreaming }) => isStreaming) && { streaming: true }),
      ...common,
    };
  }
}

interface RunningSourceOptions extends Pick<Services, "log" | "clock"> {
  readonly source: Source;
  readonly publisher: RecordPublisher;
  readonly ends: TaskEnds;
  readonly onProblem: () => void;
  /** Called after an update is published. */
  readonly onUpdate: () => void;
}

/** A running source and its latest state. */
class RunningSource implements SourceSink {
  readonly source: Source;
  readonly #options: RunningSourceOptions;
  readonly #sink: PublishingSink;
  readonly #work: WorkQueue;
  #problem: string | undefined;
  /** The reason why a task could not be published, if any. */
  #publishError: string | undefined;
  #hasStarted = false;
  #suspects: Suspects = new Map();

  constructor(parts: RunningSourceOptions) {
    this.#options = parts;
    this.source = parts.source;
    this.#work = new WorkQueue(parts.clock);
    this.#sink = createPublishingSink(
      parts.publisher,
      (error) => this.#handlePublishError(error),
      (rest) => {
        this.#publishError = rest?.message;
        this.#options.onProblem();
      },
    );
  }

  get hasStarted(): boolean {
    return this.#hasStarted;
  }

  /** True while updates from the source are waiting to be published. */
  get isPublishing(): boolean {
    return this.#work.isBusy;
  }

  get isEmpty(): boolean {
    return this.#sink.isEmpty;
  }

  report(): SourceReport {
    const taskProblems = (this.source.listTaskProblems?.() ?? [])
      .slice(-MAX_TASK_PROBLEMS)
      .map(({ message }) => message);
    const problem = this.#problem ?? this.#publishError;
    return {
      name: this.source.name,
      tasks: this.#sink.size,
      problem,
      ...(taskProblems.length > 0 && { taskProblems }),
      ...(this.source.notice !== undefined && { notice: this.source.notice }),
    };
  }

  /** Discards unpublished updates. */
  stop(): void {
    this.#work.stop();
  }

  replace(tasks: readonly Task[]): void {
    this.#work.add(this.#replaceInBatches(tasks), this.#options.onUpdate);
  }

  change(delta: TaskDelta): void {
    this.#work.add(this.#changeInBatches(delta), this.#options.onUpdate);
  }

  changeContainers(delta: ContainerDelta, tasksFollow?: boolean): void {
    this.#sink.changeContainers(delta, tasksFollow);
  }

  *#replaceInBatches(tasks: readonly Task[]): Generator<void> {
    if (tasks.length > BATCH_SIZE) yield* this.#putInBatches(tasks);
    this.#sink.replace(tasks);
    this.#hasStarted = true;
  }

  /**
   * Publishes a large delta's additions before its removals, so that no virtual IP is briefly left without backends.
   */
  *#changeInBatches(delta: TaskDelta): Generator<void> {
    const { put, removed } = delta;
    if (put.length + removed.length <= BATCH_SIZE) {
      this.#options.ends.expectLateReports(removed);
      this.#sink.change(delta);
      this.#recordEndedTasks(removed);
      return;
    }
    yield* this.#putInBatches(put);
    const updatedKeys = new Set(put.map(keyOfTask));
    const stale = removed.filter((end) => !updatedKeys.has(taskKey(end)));
    for (let at = 0; at < stale.length; at += BATCH_SIZE) {
      const part = stale.slice(at, at + BATCH_SIZE);
      this.#options.ends.expectLateReports(part);
      this.#sink.change({ put: [], removed: part });
      this.#recordEndedTasks(part);
      yield;
    }
  }

  *#putInBatches(tasks: readonly Task[]): Generator<void> {
    for (let at = 0; at < tasks.length; at += BATCH_SIZE) {
      this.#sink.change({ put: tasks.slice(at, at + BATCH_SIZE), removed: [] });
      yield;
    }
  }

  /** Records ended tasks for Mesos sources only. Tasks from other sources are never reported by a second node. */
  #recordEndedTasks(ends: TaskDelta["removed"]): void {
    const authority = this.source.authority?.();
    if (authority !== undefined) this.#options.ends.ended(ends, authority.agents === undefined ? "master" : "node");
  }

  audit(): void {
    const { source } = this;
    if (source.hasAgent === undefined || this.isPublishing) return;
    this.#suspects = this.#options.ends.audit(
      this.#suspects,
      (agent) => source.hasAgent?.(agent) === true,
      (key) => this.#sink.has(key),
    );
  }

  problem(error: NetError): void {
    this.#problem = error.message;
    this.#warn(error);
  }

  problemResolved(rest: NetError | undefined): void {
    this.#problem = rest?.message;
    this.#options.onProblem();
  }

  #handlePublishError(error: NetError): void {
    this.#publishError = error.message;
    this.#warn(error);
  }

  #warn(error: NetError): void {
    this.#options.log.warn("task source", { source: this.source.name, problem: error.message });
    this.#options.onProblem();
  }
}

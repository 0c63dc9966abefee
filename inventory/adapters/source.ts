import type { NetError } from "../../lib/error.ts";
import type { ContainerReport } from "../container.ts";
import { type Task, type TaskRef, taskRef } from "../task.ts";
import type { ContainerInspection } from "./docker/container.ts";

/** Changes to a set of tasks. */
export interface TaskDelta {
  /** Added and modified tasks. */
  readonly put: readonly Task[];
  readonly removed: readonly TaskEnd[];
}

export interface TaskEnd extends TaskRef {
  /** The end time, if known, in the same unit as `Task.at`. */
  readonly at?: number;
}

/** Changes to a source's attached containers. */
export interface ContainerDelta {
  /** Added and modified containers. */
  readonly put: readonly ContainerReport[];
  /** Container IDs. */
  readonly removed: readonly string[];
}

/** Receives a source's reports. Methods never throw. */
export interface SourceSink {
  /**
   * Replaces the source's entire task set; idempotent. Called once the set is first known, and again whenever the
   * source may have missed a change.
   */
  replace(tasks: readonly Task[]): void;
  /** Applies changes. A large initial set may arrive in batches through this method before `replace`. */
  change(delta: TaskDelta): void;
  /**
   * Applies changes to the source's containers. Report the initial set before the first call of `replace`, which
   * withdraws the remaining containers of the previous run. With `tasksFollow`, the source must call `change` next, and
   * both changes become one update.
   */
  changeContainers?(delta: ContainerDelta, tasksFollow?: boolean): void;
  /**
   * Reports a problem. The same problem is not reported again unless it changes or recurs. The source keeps its tasks
   * and retries automatically.
   */
  problem(error: NetError): void;
  /** Called by polling sources to confirm that the set was complete at `moment`, in the same unit as `Task.at`. */
  confirmComplete?(moment: number): void;
  /** Reports that a problem is resolved. `rest` is a remaining problem, if any. */
  problemResolved?(rest: NetError | undefined): void;
}

export interface LeadingMaster {
  /** IPv4 or IPv6 address in canonical text. */
  readonly address: string;
  /** Discovery time, as Unix time in milliseconds. The latest report from a live node wins. */
  readonly since: number;
}

/** One source's contribution to the node's NodeAuthority. */
export interface SourceAuthority {
  readonly agents?: readonly string[];
  readonly masterSince?: number | undefined;
  readonly isStreaming?: boolean;
  readonly leading?: LeadingMaster | undefined;
}

/** A task provider: a Mesos agent, the leading Mesos master, Docker or a directory of task files. */
export interface Source {
  /** For messages and metrics: `docker`, `file`, `mesos-agent`, `mesos-master`. */
  readonly name: string;
  /** True while a standby source is not running. Status reports omit such a source. */
  readonly isIdle?: boolean;
  /** Describes an optional input that is unavailable. Unlike a problem, it does not affect the node's health. */
  readonly notice?: string | undefined;
  /** Begins the IDs of the source's containers. Stale ones are then withdrawn without waiting for other sources. */
  readonly containerPrefix?: string;
  /** Returns the task sets that were reported completely. A source without this method claims no authority. */
  authority?(): SourceAuthority;
  /** Returns Docker's running containers and its stopped Compose containers. The array changes only with them. */
  containers?(): readonly ContainerInspection[];
  /** Returns the reported problems that affect only one task or task file, such as an invalid label. */
  listTaskProblems?(): readonly NetError[];
  /** Returns true while the source receives immediate updates for all tasks of this agent. */
  hasAgent?(agent: string): boolean;
  /** Requests an immediate poll, because another source has reported a newer state. */
  pollNow?(): void;
  /** Starts the source. Call only once. Failures are reported to the sink and retried, never thrown. */
  start(sink: SourceSink): void;
  /** Stops reporting immediately. Resolves when connections, watches and timers are closed. */
  stop(): Promise<void>;
}

/** The source of the local Mesos agent. */
export interface PolledSource extends Source {
  authority(): SourceAuthority;
  /** Returns true if the last poll succeeded. */
  isCurrent(): boolean;
  /** Returns true if the last response lists the task as ended. */
  hasEnded(key: string): boolean;
}

export function isPolled(source: Source): source is PolledSource {
  return "hasEnded" in source;
}

/** Tasks by `keyOfTask`. */
export type TaskMap = ReadonlyMap<string, Task>;

/** Computes the delta between two sets in linear time. Compares tasks by value, ignoring field order. */
export function diffTasks(before: TaskMap, after: TaskMap): TaskDelta {
  const put = [...after].filter(([key, task]) => !sameTask(before.get(key), task)).map(([, task]) => task);
  const removed = [...before].filter(([key]) => !after.has(key)).map(([, task]) => taskRef(task));
  return { put, removed };
}

export function isEmptyDelta(delta: TaskDelta): boolean {
  return delta.put.length === 0 && delta.removed.length === 0;
}

export function sameTask(a: Task | undefined, b: Task): boolean {
  return a === b || (a !== undefined && Bun.deepEquals(a, b, true));
}

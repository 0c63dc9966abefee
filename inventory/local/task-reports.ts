import { KeyedValues } from "../../lib/collections/keyed-values.ts";
import { catchNetError } from "../../lib/error.ts";
import { pickNewer, type Report } from "../report-order.ts";
import { copyIdentity, keyOfTask, type Task } from "../task.ts";
import type { LocalWorkloads } from "./workloads.ts";

/** One local source's tasks, by key. */
export type SourceTasks = KeyedValues<Task>;

/** Overrides all reports of a task. `task` describes it if no source does. */
export interface ForcedEnd {
  /** Unix time in microseconds. */
  readonly at: number;
  readonly task: Task | undefined;
}

/**
 * Publishes the latest report of each task across local sources. Each source's reports are stored separately, so a task
 * is withdrawn only when no source reports it.
 */
export class TaskReports {
  readonly #workloads: Pick<LocalWorkloads, "putTask" | "removeTask">;
  readonly #sources: SourceTasks[] = [];
  /** Number of entries at the start of `#sources` that belong to stopped sources. */
  #retiredCount = 0;
  #ends: ReadonlyMap<string, ForcedEnd> = new Map();

  constructor(workloads: Pick<LocalWorkloads, "putTask" | "removeTask">) {
    this.#workloads = workloads;
  }

  /** Adds a source and returns its map. After changing an entry, call `publish` with its key. */
  newSource(): SourceTasks {
    const sourceTasks = new KeyedValues(keyOfTask);
    this.#sources.push(sourceTasks);
    return sourceTasks;
  }

  /** Marks all sources as stopped. Their tasks stay published until `dropRetired` is called. */
  retire(): void {
    this.#retiredCount = this.#sources.length;
  }

  /** Withdraws tasks that only retired sources reported. Call this once the new sources have reported all tasks. */
  dropRetired(): void {
    const retired = this.#sources.splice(0, this.#retiredCount);
    this.#retiredCount = 0;
    for (const key of retired.flatMap((sourceTasks) => sourceTasks.keys())) {
      // The error was already logged when the source reported the task.
      catchNetError(() => this.publish(key));
    }
  }

  /** Publishes an end marker for each of these tasks, whatever the sources report, and lifts all other such ends. */
  setEnds(ends: ReadonlyMap<string, ForcedEnd>): void {
    const before = this.#ends;
    this.#ends = ends;
    for (const key of new Set([...before.keys(), ...ends.keys()]))
      if (!Bun.deepEquals(before.get(key), ends.get(key))) catchNetError(() => this.publish(key));
  }

  /** Yields each source's current report of a task. */
  *of(key: string): Generator<Task> {
    for (const sourceTasks of this.#sources) {
      const task = sourceTasks.get(key);
      if (task !== undefined) yield task;
    }
  }

  /** Queues the task's latest report for publication. Throws a NetError if the task is invalid. */
  publish(key: string): void {
    let last: Task | undefined;
    let own: Task | undefined;
    for (const sourceTasks of this.#sources) {
      const task = sourceTasks.get(key);
      if (task === undefined) continue;
      if (task.observer === "node") own = task;
      last = last === undefined ? task : pickNewer(asReport(last), asReport(task)).body;
    }
    const end = this.#ends.get(key);
    const ended = end && (last ?? end.task);
    if (end && ended)
      this.#workloads.putTask(key, {
        ...ended,
        state: "terminal",
        observer: "node",
        at: Math.max(end.at, ended.at ?? 0),
      });
    else if (last === undefined) this.#workloads.removeTask(key);
    else if (own === undefined || last.observer === "node") this.#workloads.putTask(key, last);
    // A local task keeps the observer "node", even if the latest report came from the Mesos master.
    else this.#workloads.putTask(key, { ...copyIdentity(own, last), observer: "node" });
  }
}

/** A state without a timestamp is treated as current. */
function asReport(body: Task): Report {
  return { body, owner: "", observedAt: Number.MAX_SAFE_INTEGER };
}

import { copyIdentity, keyOfTask, type Task } from "../inventory/task.ts";
import { KeyedValues } from "../lib/collections/keyed-values.ts";
import { catchNetError } from "../lib/error.ts";
import { pickNewer, type Report } from "./choose.ts";

/** One local source's tasks, by key. */
export type SourceTasks = KeyedValues<Task>;

/** Overrides all reports of a task. `task` describes it if no source does. */
export interface ForcedEnd {
  /** Unix time in microseconds. */
  readonly at: number;
  readonly task: Task | undefined;
}

/** The part of Publisher that receives merged tasks. */
interface TaskPublisher {
  put(statement: { readonly kind: "task"; readonly key: string; readonly body: Task }): void;
  remove(statement: { readonly kind: "task"; readonly key: string }): void;
}

/**
 * Publishes the latest report of each task across local sources. Each source's reports are stored separately, so a task
 * is withdrawn only when no source reports it.
 */
export class TaskReports {
  readonly #publisher: TaskPublisher;
  readonly #sources: SourceTasks[] = [];
  /** Number of entries at the start of `#sources` that belong to stopped sources. */
  #retiredCount = 0;
  #ends: ReadonlyMap<string, ForcedEnd> = new Map();

  constructor(publisher: TaskPublisher) {
    this.#publisher = publisher;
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

  /** Queues the task's latest report for publication. Throws like `Publisher.put`. */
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
      this.#put(key, { ...ended, state: "terminal", observer: "node", at: Math.max(end.at, ended.at ?? 0) });
    else if (last === undefined) this.#publisher.remove({ kind: "task", key });
    else if (own === undefined || last.observer === "node") this.#put(key, last);
    // A local task keeps the observer "node", even if the latest report came from the Mesos master.
    else this.#put(key, { ...copyIdentity(own, last), observer: "node" });
  }

  /** A task that exceeds the size limit only because of its identity keeps its DNS records and virtual IPs. */
  #put(key: string, task: Task): void {
    try {
      this.#publisher.put({ kind: "task", key, body: task });
    } catch (error) {
      if (task.identity === undefined) throw error;
      const { labels = {}, groups = [], omitted = 0 } = task.identity;
      const identity = { omitted: omitted + Object.keys(labels).length + groups.length };
      this.#publisher.put({ kind: "task", key, body: { ...task, identity } });
    }
  }
}

/** A state without a timestamp is treated as current. */
function asReport(body: Task): Report {
  return { body, owner: "", observedAt: Number.MAX_SAFE_INTEGER };
}

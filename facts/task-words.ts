import { asNetError } from "../lib/error.ts";
import type { Task } from "./task.ts";

/** One local source's tasks, by key. */
export type TaskVoice = Map<string, Task>;

/** The part of Publisher that receives merged tasks. */
interface TaskPublisher {
  put(statement: { readonly kind: "task"; readonly key: string; readonly body: Task }): void;
  take(statement: { readonly kind: "task"; readonly key: string }): void;
}

/**
 * Publishes the latest report of each task across local sources. No source can hide, delay or withdraw another source's
 * report.
 */
export class TaskWords {
  readonly #publisher: TaskPublisher;
  readonly #voices: TaskVoice[] = [];
  /** Number of leading entries that belong to stopped sources. */
  #former = 0;

  constructor(publisher: TaskPublisher) {
    this.#publisher = publisher;
  }

  /** Adds a source and returns its map. After changing an entry, call `publish` with its key. */
  voice(): TaskVoice {
    const voice: TaskVoice = new Map();
    this.#voices.push(voice);
    return voice;
  }

  /** Marks all sources as stopped. Their tasks stay published until `dropRetired` is called. */
  retire(): void {
    this.#former = this.#voices.length;
  }

  /** Withdraws tasks that only retired sources reported. Call this once the new sources have reported all tasks. */
  succeed(): void {
    const former = this.#voices.splice(0, this.#former);
    this.#former = 0;
    for (const key of former.flatMap((voice) => [...voice.keys()])) {
      try {
        this.say(key);
      } catch (error) {
        // The error was already logged when the source reported the task.
        asNetError(error);
      }
    }
  }

  /** Yields each source's current report of a task. */
  *of(key: string): Generator<Task> {
    for (const voice of this.#voices) {
      const task = voice.get(key);
      if (task !== undefined) yield task;
    }
  }

  /** Queues the task's latest report for publication. Throws like `Publisher.put`. */
  say(key: string): void {
    let last: Task | undefined;
    let isOwn = false;
    for (const task of this.of(key)) {
      isOwn ||= task.observer === "node";
      if (last === undefined || isLater(task, last)) last = task;
    }
    if (last === undefined) this.#publisher.take({ kind: "task", key });
    // Older releases expect observer "node" for a local task, even if the master reported the state first.
    else
      this.#publisher.put({
        kind: "task",
        key,
        body: isOwn && last.observer !== "node" ? { ...last, observer: "node" } : last,
      });
  }
}

function isLater(a: Task, b: Task): boolean {
  const order = momentOf(a) - momentOf(b) || Number(a.observer === "node") - Number(b.observer === "node");
  return order > 0;
}

/** A state without a timestamp is treated as current. */
function momentOf({ at = Number.MAX_SAFE_INTEGER }: Task): number {
  return at;
}

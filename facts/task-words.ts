import { asNetError } from "../lib/error.ts";
import type { Task } from "./task.ts";

/** What one source of this node tells of tasks, by their keys. */
export type TaskVoice = Map<string, Task>;

/** Where the one word for each task goes: the publisher. */
interface TaskPublisher {
  put(statement: { readonly kind: "task"; readonly key: string; readonly body: Task }): void;
  take(statement: { readonly kind: "task"; readonly key: string }): void;
}

/** Makes one word for each task of what this node's sources tell: the latest. No source hides, delays or takes back
 *  what another one tells. */
export class TaskWords {
  readonly #publisher: TaskPublisher;
  readonly #voices: TaskVoice[] = [];
  /** How many of the first voices are of sources that have stopped. */
  #former = 0;

  constructor(publisher: TaskPublisher) {
    this.#publisher = publisher;
  }

  /** A place for another source: whoever changes it calls `say` for the key. */
  voice(): TaskVoice {
    const voice: TaskVoice = new Map();
    this.#voices.push(voice);
    return voice;
  }

  /** All sources have stopped. What they reported stays until others have taken their place. */
  retire(): void {
    this.#former = this.#voices.length;
  }

  /** The sources that began since `retire` have reported all: what only the former ones reported is taken back. */
  succeed(): void {
    const former = this.#voices.splice(0, this.#former);
    this.#former = 0;
    for (const key of former.flatMap((voice) => [...voice.keys()])) {
      try {
        this.say(key);
      } catch (error) {
        // What can't be published was logged when its source reported it.
        asNetError(error);
      }
    }
  }

  /** What each source tells of a task now. */
  *of(key: string): Generator<Task> {
    for (const voice of this.#voices) {
      const task = voice.get(key);
      if (task !== undefined) yield task;
    }
  }

  /** Notes for publishing what counts of a task now. Throws as `Publisher.put`. */
  say(key: string): void {
    let last: Task | undefined;
    let isOwn = false;
    for (const task of this.of(key)) {
      isOwn ||= task.observer === "node";
      if (last === undefined || isLater(task, last)) last = task;
    }
    if (last === undefined) this.#publisher.take({ kind: "task", key });
    // What a master reported first is this node's own word all the same: older versions ask for that.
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

/** A state without a date is the one that its source sees now. */
function momentOf({ at = Number.MAX_SAFE_INTEGER }: Task): number {
  return at;
}

import type { NetError } from "../../lib/error.ts";
import { ProblemRegistry } from "../../lib/scheduling/problems.ts";

/** Maximum number of tracked problems. The oldest problem is evicted first and may then be reported again. */
const LIMIT = 1024;

/** Reports each problem once, unless its message changes or it recurs after being resolved. */
export class Problems {
  readonly #reported = new ProblemRegistry<NetError>(({ message }) => message);
  readonly #onProblem: (error: NetError) => void;
  readonly #onResolved: (rest: NetError | undefined) => void;

  /** `onResolved` runs when a problem is resolved and receives a remaining problem, if any. */
  constructor(onProblem: (error: NetError) => void, onResolved: (rest: NetError | undefined) => void = () => {}) {
    this.#onProblem = onProblem;
    this.#onResolved = onResolved;
  }

  /** Records a problem. The problem replaces any earlier problem with the same subject. */
  note(subject: string, error: NetError): void {
    if (!this.#reported.note(error, subject)) return;
    const { operations } = this.#reported;
    if (operations.size > LIMIT) this.#reported.clear(operations.keys().next().value);
    this.#onProblem(error);
  }

  clear(subject: string): void {
    if (this.#reported.clear(subject)) this.#onResolved(this.#reported.list().at(-1));
  }

  /** Returns the problems of the selected subjects. */
  list(isSelected: (subject: string) => boolean): NetError[] {
    const subjects = [...this.#reported.operations.keys()].filter(isSelected);
    return subjects.flatMap((subject) => this.#reported.get(subject) ?? []);
  }

  clearAll(): void {
    this.retain(new Set());
  }

  /** Clears the problems of all other subjects. */
  retain(subjects: ReadonlySet<string>): void {
    for (const subject of this.#reported.operations.keys()) if (!subjects.has(subject)) this.clear(subject);
  }

  /** Records the error, or clears the subject's problem if `error` is undefined. */
  set(subject: string, error: NetError | undefined): void {
    if (error === undefined) this.clear(subject);
    else this.note(subject, error);
  }
}

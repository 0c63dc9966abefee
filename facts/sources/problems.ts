import type { NetError } from "../../lib/error.ts";

/** Maximum tracked problems. The oldest is evicted first and may then be reported again. */
const LIMIT = 1024;

/** Reports each problem once, unless its message changes or it recurs after being resolved. */
export class Problems {
  readonly #told = new Map<string, NetError>();
  readonly #tell: (error: NetError) => void;
  readonly #over: (rest: NetError | undefined) => void;

  /** The second callback runs when a problem is resolved and receives a remaining problem, if any. */
  constructor(tell: (error: NetError) => void, over: (rest: NetError | undefined) => void = () => {}) {
    this.#tell = tell;
    this.#over = over;
  }

  /** Records a problem. Each subject has at most one. */
  note(subject: string, error: NetError): void {
    if (this.#told.get(subject)?.message === error.message) return;
    const [first] = this.#told.keys();
    if (this.#told.size >= LIMIT && first !== undefined) this.#told.delete(first);
    this.#told.set(subject, error);
    this.#tell(error);
  }

  gone(subject: string): void {
    if (this.#told.delete(subject)) this.#over([...this.#told.values()].at(-1));
  }

  /** Records the error, or clears the subject's problem if `error` is undefined. */
  set(subject: string, error: NetError | undefined): void {
    if (error === undefined) this.gone(subject);
    else this.note(subject, error);
  }
}

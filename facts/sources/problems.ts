import type { NetError } from "../../lib/error.ts";

/** As many problems as are remembered; the earliest goes first, and may be told again. */
const LIMIT = 1024;

/** Tells each problem once, until it reads differently or has been gone in between. */
export class Problems {
  readonly #told = new Map<string, NetError>();
  readonly #tell: (error: NetError) => void;
  readonly #over: (rest: NetError | undefined) => void;

  /** `over` is told when a problem is gone, with one that isn't, if there is any. */
  constructor(tell: (error: NetError) => void, over: (rest: NetError | undefined) => void = () => {}) {
    this.#tell = tell;
    this.#over = over;
  }

  /** `subject` is what the problem is about: there is one problem at a time with each. */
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

  /** Notes the error, or that it is gone when there is none. */
  set(subject: string, error: NetError | undefined): void {
    if (error === undefined) this.gone(subject);
    else this.note(subject, error);
  }
}

/**
 * Remembers the current problem of each operation, so that a problem is logged once and not on every retry. An owner
 * with a single operation omits `operation`.
 */
export class ProblemRegistry {
  readonly #problems = new Map<string, string>();

  /** Records a problem, or clears it if `problem` is undefined. Returns true if the problem is new or has changed. */
  note(problem: string | undefined, operation = ""): boolean {
    const isNew = problem !== undefined && problem !== this.get(operation);
    if (problem === undefined) this.clear(operation);
    else this.#problems.set(operation, problem);
    return isNew;
  }

  clear(operation = ""): void {
    this.#problems.delete(operation);
  }

  get(operation = ""): string | undefined {
    return this.#problems.get(operation);
  }

  list(): string[] {
    return [...this.#problems.values()];
  }
}

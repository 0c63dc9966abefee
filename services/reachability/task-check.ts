import type { TaskTarget } from "./task-targets.ts";

/** The answers to a SYN, from the weakest sign of life to the strongest. */
export const ANSWER = { none: 0, refused: 1, accepted: 2 } as const;
export type Answer = (typeof ANSWER)[keyof typeof ANSWER];

/** A container counts as gone after this many consecutive probes without the expected answer. */
const MAX_MISSES = 3;

/** The part of a check that outlives the agent. */
export interface CheckResult {
  /** The answer that the container gives while it runs. `none` while that is unknown. */
  readonly expected: Answer;
  /** Undefined if the probes are inconclusive. */
  readonly isReachable?: boolean | undefined;
}

/**
 * Judges one container by its answers. Firewalls and unused ports are common, so it usually takes an answer that is
 * weaker than an earlier one to show that the container has exited.
 */
export class TaskCheck implements CheckResult {
  expected: Answer;
  isReachable: boolean | undefined;
  /** Undefined for a saved result whose task has not been looked up yet, and for a replaced container. */
  target: TaskTarget | undefined;
  #misses = 0;
  #hasPath: boolean;

  constructor(saved?: CheckResult) {
    this.expected = saved?.expected ?? ANSWER.none;
    this.isReachable = saved?.isReachable;
    // A saved result already accounts for an outage that still lasts.
    this.#hasPath = saved === undefined;
  }

  /** True if the next probes decide the result. */
  get isUncertain(): boolean {
    return this.#misses > 0 && this.#misses < MAX_MISSES && this.isReachable !== false;
  }

  /** True if the probes of the host show that the container can answer. */
  get hasPath(): boolean {
    return this.#hasPath;
  }

  /** A host may have rebooted during an outage, so the container is unreachable from then on until it answers. */
  setPath(hasPath: boolean): void {
    const isOutage = this.#hasPath && !hasPath;
    this.#hasPath = hasPath;
    const isFiltered = this.expected === ANSWER.none && this.#misses >= MAX_MISSES;
    if (!isOutage || isFiltered) return;
    this.expected ||= this.target?.kind === "address" ? ANSWER.refused : ANSWER.accepted;
    this.isReachable = false;
  }

  record(answer: Answer): void {
    // A host refuses the ports of its former tasks. Without a path, a refusal can only come from a firewall.
    const isConclusive = answer === ANSWER.accepted || (this.#hasPath && this.target?.kind !== "host-port");
    if (isConclusive && answer !== ANSWER.none && answer >= this.expected) {
      this.expected = answer;
      this.isReachable = true;
      this.#misses = 0;
    } else if (++this.#misses >= MAX_MISSES && (this.expected !== ANSWER.none || this.target?.mustAnswer))
      this.isReachable = false;
  }
}

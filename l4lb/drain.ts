/** The reason for a drain: the framework is stopping the task, the task is unhealthy, or an operator drained it. */
export type DrainCause = "killing" | "unhealthy" | "drained";

export interface Drain<Cause = DrainCause> {
  readonly cause: Cause;
  /** Unix time in milliseconds. */
  readonly since: number;
  /** The drain has timed out, so remaining connections are terminated. */
  readonly isOver: boolean;
}

/** Tracks draining tasks by key. The timeout runs from the start of the drain, even if the cause changes. */
export class Drains<Cause = DrainCause> {
  readonly #limitMs: number;
  readonly #drains = new Map<string, Drain<Cause>>();

  constructor(limitMs: number) {
    this.#limitMs = limitMs;
  }

  get size(): number {
    return this.#drains.size;
  }

  of(task: string): Drain<Cause> | undefined {
    return this.#drains.get(task);
  }

  /**
   * Starts or updates a drain, or cancels it if `cause` is undefined. `since` is capped at `now` because another node's
   * clock may be ahead.
   */
  update(task: string, cause: Cause | undefined, since: number, now: number): void {
    if (cause === undefined) {
      this.#drains.delete(task);
      return;
    }
    const startedAt = this.#drains.get(task)?.since ?? Math.min(since, now);
    this.#drains.set(task, { cause, since: startedAt, isOver: this.#hasTimedOut(startedAt, now) });
  }

  /** Returns the tasks whose drain has timed out since the last call. */
  expire(now: number): string[] {
    const expired: string[] = [];
    for (const [task, drain] of this.#drains) {
      if (drain.isOver || !this.#hasTimedOut(drain.since, now)) continue;
      this.#drains.set(task, { ...drain, isOver: true });
      expired.push(task);
    }
    return expired;
  }

  #hasTimedOut(since: number, now: number): boolean {
    return now - since >= this.#limitMs;
  }
}

import type { Cancel, Clock } from "../../lib/clock.ts";
import type { NetError } from "../../lib/error.ts";
import { startTimer } from "../../lib/scheduling/controller.ts";
import type { Source, SourceAuthority, SourceSink } from "./source.ts";

const POLL_MS = 2000;

export interface StandbyOptions {
  readonly name: string;
  readonly create: () => Source;
  /** Returns true if the source must run. */
  readonly isNeeded: (isRunning: boolean) => boolean;
  readonly clock: Clock;
}

/** Runs a source only while it is needed, and reports no tasks otherwise. */
export class StandbySource implements Source {
  readonly name: string;
  readonly #options: StandbyOptions;
  #source: Source | undefined;
  #stopped: Promise<unknown> = Promise.resolve();
  #cancelPoll: Cancel | undefined;

  constructor(options: StandbyOptions) {
    this.name = options.name;
    this.#options = options;
  }

  get isIdle(): boolean {
    return this.#source === undefined;
  }

  authority(): SourceAuthority {
    return this.#source?.authority?.() ?? {};
  }

  listTaskProblems(): readonly NetError[] {
    return this.#source?.listTaskProblems?.() ?? [];
  }

  hasAgent(agent: string): boolean {
    return this.#source?.hasAgent?.(agent) === true;
  }

  start(sink: SourceSink): void {
    const { create, isNeeded, clock } = this.#options;
    sink.replace([]);
    let wasDue = false;
    this.#cancelPoll = startTimer(clock, "standby-source", POLL_MS, () => {
      // Switch only after two consecutive polls, because a returning node is alive before its new facts arrive.
      const isDue = isNeeded(!this.isIdle) === this.isIdle;
      const switches = isDue && wasDue;
      wasDue = isDue && !switches;
      if (!switches) return;
      if (this.isIdle) {
        this.#source = create();
        this.#source.start(sink);
        return;
      }
      this.#stopSource();
      sink.problemResolved?.(undefined);
      // An empty update withdraws the authority claim first. The claim hides older reports of the same tasks.
      sink.change({ put: [], removed: [] });
      sink.replace([]);
    });
  }

  async stop(): Promise<void> {
    this.#cancelPoll?.();
    this.#stopSource();
    await this.#stopped;
  }

  #stopSource(): void {
    this.#stopped = Promise.all([this.#stopped, this.#source?.stop()]);
    this.#source = undefined;
  }
}

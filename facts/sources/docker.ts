import { constants } from "node:os";
import type { Cancel, Clock } from "../../lib/clock.ts";
import { messageOf, NetError } from "../../lib/error.ts";
import { every } from "../../lib/every.ts";
import { type Loop, startLoop } from "../../lib/loop.ts";
import { ShapeError } from "../../lib/shape.ts";
import { keyOfTask, type Task } from "../task.ts";
import type { LocalAgent } from "./agent.ts";
import type { DockerEngine, EngineEvent } from "./docker-engine.ts";
import { containerToTask } from "./docker-task.ts";
import { Problems } from "./problems.ts";
import { diffTasks, isEmptyDelta, type Source, type SourceSink, type TaskMap } from "./source.ts";

/** Maximum concurrent Docker requests. */
const MAX_CONCURRENT_REQUESTS = 8;
/** Interval between checks for a new Docker installation. */
const INSTALLATION_POLL_MS = 5000;
/** Events that cannot change a task. */
const IRRELEVANT = /^(?:exec_|attach|detach|copy|archive-path|export|resize|top|commit|create$|oom$)/;
/** Default stop signals. */
const STOP_SIGNALS = new Set([constants.signals.SIGTERM, constants.signals.SIGKILL, constants.signals.SIGINT]);

export interface DockerSourceOptions {
  readonly engine: DockerEngine;
  /** If this function returns false, the source reports no tasks and no problem. By default, Docker is required. */
  readonly isInstalled?: () => Promise<boolean>;
  readonly agent: LocalAgent;
  readonly clock: Clock;
  /** Returns a number in [0, 1). */
  readonly random: () => number;
  /** Interval between full listings when no events arrive. Default: 60 s. */
  readonly listEveryMs?: number;
  /** Maximum retry delay. Default: 5 s. */
  readonly maxRetryMs?: number;
}

/** Reports local Docker containers that have dcos-net labels as tasks. */
export function createDockerSource(options: DockerSourceOptions): Source {
  return new DockerSource(options);
}

/**
 * Subscribes before listing so that no event is lost. Keeps the last known tasks while Docker is down, because
 * containers can outlive the daemon.
 */
class DockerSource implements Source {
  readonly name = "docker";
  readonly #options: DockerSourceOptions;
  readonly #problems = new Problems(
    (error) => this.#sink?.problem(error),
    (rest) => this.#sink?.problemResolved?.(rest),
  );
  /** Containers with events since their last inspection. */
  readonly #dirty = new Set<string>();
  /** Containers that received a stop signal. */
  readonly #stopping = new Set<string>();
  /** Tasks by container ID. */
  #tasks = new Map<string, Task>();
  #reported: TaskMap | undefined;
  #sink: SourceSink | undefined;
  #loop: Loop | undefined;
  #close: (() => void) | undefined;
  #cancelPoll: Cancel | undefined;
  #needsFullListing = true;

  constructor(options: DockerSourceOptions) {
    this.#options = options;
  }

  start(sink: SourceSink): void {
    const { clock, random, listEveryMs = 60_000, maxRetryMs = 5000 } = this.#options;
    this.#sink = sink;
    this.#loop = startLoop({
      run: () => this.#runPass(),
      clock,
      random,
      minGapMs: 5,
      maxGapMs: listEveryMs,
      firstRetryMs: 100,
      maxRetryMs,
      onFailure: (error) => this.#handleFailure(error),
    });
  }

  async stop(): Promise<void> {
    this.#sink = undefined;
    this.#disconnect();
    await this.#loop?.stop();
    this.#cancelPoll?.();
    this.#disconnect();
  }

  #handleFailure(error: unknown): void {
    this.#disconnect();
    const tried = "watch Docker containers";
    const remedy = "check that Docker is running; tasks keep their last known state";
    const unknown = () => new NetError("unavailable", { tried, said: messageOf(error), remedy, cause: error });
    this.#problems.note("engine", error instanceof NetError ? error : unknown());
  }

  #disconnect(): void {
    this.#close?.();
    this.#close = undefined;
    this.#needsFullListing = true;
  }

  async #runPass(): Promise<void> {
    this.#cancelPoll?.();
    if (this.#close === undefined) {
      if ((await this.#options.isInstalled?.()) === false) return this.#awaitInstallation();
      await this.#listen();
    }
    if (this.#needsFullListing || this.#dirty.size === 0) await this.#inspectAll();
    else await this.#inspectDirty();
    this.#problems.clear("engine");
    this.#report();
  }

  #awaitInstallation(): void {
    this.#tasks.clear();
    this.#problems.clearAll();
    this.#report();
    this.#cancelPoll = every(this.#options.clock, INSTALLATION_POLL_MS, () => this.#loop?.request());
  }

  async #listen(): Promise<void> {
    const close = await this.#options.engine.listen({
      event: (event) => this.#onEvent(event),
      end: (error) => {
        this.#handleFailure(error ?? new Error("the event stream ended"));
        this.#loop?.request();
      },
    });
    this.#close = close;
  }

  #onEvent({ id, action, signal }: EngineEvent): void {
    if (IRRELEVANT.test(action)) return;
    if (action === "kill" && STOP_SIGNALS.has(Number(signal))) this.#stopping.add(id);
    else if (action === "start" || action === "die" || action === "destroy") this.#stopping.delete(id);
    this.#dirty.add(id);
    this.#loop?.request();
  }

  async #inspectAll(): Promise<void> {
    this.#needsFullListing = false;
    this.#dirty.clear();
    const ids = await this.#options.engine.list();
    const found = new Map<string, Task>();
    await this.#inspect(ids, found);
    for (const id of this.#stopping) if (!found.has(id)) this.#stopping.delete(id);
    this.#problems.retain(new Set(["engine", ...ids]));
    this.#tasks = found;
  }

  async #inspectDirty(): Promise<void> {
    const ids = [...this.#dirty];
    this.#dirty.clear();
    for (const id of ids) this.#tasks.delete(id);
    await this.#inspect(ids, this.#tasks);
  }

  /** Inspects the containers and adds their tasks to `found`. */
  async #inspect(ids: readonly string[], found: Map<string, Task>): Promise<void> {
    const rest = ids.values();
    const worker = async (): Promise<void> => {
      for (const id of rest) {
        const task = await this.#inspectTask(id);
        if (task !== undefined) found.set(id, task);
      }
    };
    await Promise.all(Array.from({ length: Math.min(MAX_CONCURRENT_REQUESTS, ids.length) }, worker));
  }

  async #inspectTask(id: string): Promise<Task | undefined> {
    const container = await this.#options.engine.inspect(id);
    try {
      const task =
        container === undefined ? undefined : containerToTask(container, this.#options.agent, this.#stopping.has(id));
      this.#problems.clear(id);
      return task;
    } catch (error) {
      if (!(error instanceof ShapeError)) throw error;
      const tried = `use the labels of container ${container?.Name.replace(/^\//, "") ?? id}`;
      const remedy = "recreate the container with valid labels to register it";
      this.#problems.note(id, new NetError("invalid", { tried, said: error.message, remedy }));
      return undefined;
    }
  }

  #report(): void {
    const tasks = new Map([...this.#tasks.values()].map((task) => [keyOfTask(task), task]));
    const before = this.#reported;
    this.#reported = tasks;
    if (before === undefined) {
      this.#sink?.replace([...tasks.values()]);
      return;
    }
    const delta = diffTasks(before, tasks);
    if (!isEmptyDelta(delta)) this.#sink?.change(delta);
  }
}

import type { Cancel } from "../../../lib/clock.ts";
import { messageOf, NetError, tryOr } from "../../../lib/error.ts";
import { ShapeError } from "../../../lib/formats/shape.ts";
import { readProcessStat } from "../../../lib/host/process-stat.ts";
import { type Controller, startController, startTimer } from "../../../lib/scheduling/controller.ts";
import { REST_MS } from "../../../lib/scheduling/rest.ts";
import type { Services } from "../../../lib/services.ts";
import type { Files } from "../../../lib/storage/files.ts";
import type { ContainerReport } from "../../container.ts";
import { COMPOSE_SERVICE } from "../../identity.ts";
import { keyOfTask, type Task } from "../../task.ts";
import type { LocalAgent } from "../agent.ts";
import { findSharedAllocation, joinAllocation, type LocalAllocations } from "../nomad/docker-task.ts";
import type { LocalOverlays } from "../overlays.ts";
import { Problems } from "../problems.ts";
import { diffTasks, isEmptyDelta, type Source, type SourceSink, type TaskMap } from "../source.ts";
import { type ContainerInspection, containerName, isRunning } from "./container.ts";
import type { DockerEngine, EngineEvent } from "./engine.ts";
import { KeyedQueue } from "./keyed-queue.ts";
import type { FindLocalPorts } from "./ports.ts";
import { type ForeignProjects, markUnprepared } from "./projects.ts";
import { reportContainer, reportName } from "./report.ts";
import { isStopSignal } from "./signal.ts";
import { containerToTask } from "./task.ts";

/** Maximum concurrent Docker requests. */
const MAX_CONCURRENT_REQUESTS = 32;
/** A full listing uses only this many of them, so that events are still handled promptly. */
const LISTING_CONCURRENCY = 8;
/** Interval between checks for a new Docker installation. */
const INSTALLATION_POLL_MS = 5000;
/** Events that cannot change a task or a report. */
export const IRRELEVANT_EVENT = /^(?:exec_|attach|detach|copy|archive-path|export|resize|top|commit|create$|oom$)/;

export interface DockerSourceOptions extends Pick<Services, "clock" | "random"> {
  readonly engine: DockerEngine;
  /** If this function returns false, the source reports no tasks and no problem. By default, Docker is required. */
  readonly isInstalled?: () => Promise<boolean>;
  /** Reads /proc, to notice the containers that exit while Docker is down. */
  readonly files: Pick<Files, "read">;
  readonly agent: LocalAgent;
  readonly overlays: LocalOverlays;
  readonly findLocalPorts?: FindLocalPorts | undefined;
  readonly allocations?: LocalAllocations | undefined;
  readonly foreignProjects?: ForeignProjects | undefined;
  /** Whether to report endpoints. Default: true. */
  readonly hasEndpoints?: boolean;
  /** Returns true if another source reports the Mesos tasks of this host. */
  readonly followsMesos?: () => boolean;
  /** Interval between full listings. Default: 60 s. */
  readonly listEveryMs?: number;
  /** Maximum retry delay. Default: 5 s. */
  readonly maxRetryMs?: number;
}

interface KnownContainer {
  readonly container: ContainerInspection;
  readonly task: Task | undefined;
  readonly report: ContainerReport | undefined;
  /** The start time of the main process. Undefined if the process is not visible, as in another PID namespace. */
  readonly processStart: string | undefined;
}

/**
 * Reports local Docker containers as tasks if they have dcos-net labels, and as containers if they use its networks.
 * Subscribes before listing so that no event is lost. While Docker is down, keeps each task until its process exits,
 * because containers can outlive the daemon.
 */
export class DockerSource implements Source {
  readonly name = "docker";
  readonly #options: DockerSourceOptions;
  readonly #problems = new Problems(
    (error) => this.#sink?.problem(error),
    (rest) => this.#sink?.problemResolved?.(rest),
  );
  /** Docker delays an inspection while it starts or stops that container, which must not delay other containers. */
  readonly #inspections = new KeyedQueue((id) => this.#inspect(id), MAX_CONCURRENT_REQUESTS);
  /** The signals that each container has received since it started. */
  readonly #signals = new Map<string, Set<number>>();
  /** The start time of each signaled container when the event stream ended. It may restart unnoticed after that. */
  readonly #signaledStarts = new Map<string, string | undefined>();
  /** The containers whose `stop` event has not been applied to an inspection yet. */
  readonly #stops = new Set<string>();
  /** Running and restarting containers, and all containers of Compose services, by ID. */
  readonly #containers = new Map<string, KnownContainer>();
  #listed: readonly ContainerInspection[] | undefined;
  #hasReported = false;
  #sink: SourceSink | undefined;
  #controller: Controller | undefined;
  #close: (() => void) | undefined;
  #cancelPoll: Cancel | undefined;
  #subscriptions: readonly (Cancel | undefined)[] = [];

  constructor(options: DockerSourceOptions) {
    this.#options = options;
  }

  start(sink: SourceSink): void {
    const { clock, random, listEveryMs = 60_000, maxRetryMs = 5000 } = this.#options;
    this.#sink = sink;
    const updateAll = (): void => {
      for (const [id, { container }] of this.#containers) this.#update(id, container);
    };
    this.#subscriptions = [
      this.#options.overlays.subscribe(updateAll),
      this.#options.allocations?.subscribe(updateAll),
      this.#options.foreignProjects?.subscribe(() => {
        for (const [id, { container }] of this.#containers)
          if (markUnprepared(container, this.#options.foreignProjects) !== container) this.#update(id, container);
      }),
    ];
    this.#controller = startController(clock, {
      name: "docker-tasks",
      run: () => this.#runPass(),
      pace: listEveryMs,
      minGapMs: 5,
      backoff: { first: 100, max: maxRetryMs },
      random,
      onFailure: (error) => this.#handleFailure(error),
    });
  }

  async stop(): Promise<void> {
    this.#sink = undefined;
    for (const cancel of this.#subscriptions) cancel?.();
    this.#disconnect();
    await this.#controller?.stop();
    this.#cancelPoll?.();
    this.#disconnect();
  }

  listTaskProblems(): readonly NetError[] {
    return this.#problems.list((subject) => subject !== "engine");
  }

  containers(): readonly ContainerInspection[] {
    this.#listed ??= [...this.#containers.values()].map(({ container }) => container);
    return this.#listed;
  }

  #handleFailure(error: unknown): void {
    this.#disconnect();
    // A stopping daemon ends the event stream before it stops its containers. Every retry checks them again.
    for (const [id, known] of this.#containers) if (this.#hasExited(known)) this.#update(id, undefined);
    const tried = "watch Docker containers";
    const remedy = "check that Docker is running; tasks keep their last known state";
    const unknown = () => new NetError("unavailable", { tried, reason: messageOf(error), remedy, cause: error });
    this.#problems.note("engine", error instanceof NetError ? error : unknown());
  }

  #hasExited({ container, processStart }: KnownContainer): boolean {
    return processStart !== undefined && tryOr(() => this.#readProcessStart(container) !== processStart, false);
  }

  #readProcessStart({ State: { Pid } }: ContainerInspection): string | undefined {
    return Pid ? readProcessStat(this.#options.files, Pid)?.start : undefined;
  }

  #disconnect(): void {
    this.#close?.();
    this.#close = undefined;
    this.#stops.clear();
    for (const id of this.#signals.keys())
      this.#signaledStarts.set(id, this.#containers.get(id)?.container.State.StartedAt);
  }

  #reconnect(error: unknown): void {
    this.#handleFailure(error);
    this.#controller?.request();
  }

  async #runPass(): Promise<void> {
    this.#cancelPoll?.();
    if (this.#close === undefined) {
      if ((await this.#options.isInstalled?.()) === false) return this.#awaitInstallation();
      await this.#listen();
    }
    await this.#inspectAll();
    if (this.#close !== undefined) this.#problems.clear("engine");
    this.#reportOnce();
  }

  #awaitInstallation(): void {
    for (const id of this.#containers.keys()) this.#update(id, undefined);
    this.#problems.clearAll();
    this.#reportOnce();
    this.#cancelPoll = startTimer(this.#options.clock, "docker-installation", [INSTALLATION_POLL_MS, REST_MS], () =>
      this.#controller?.request(),
    );
  }

  async #listen(): Promise<void> {
    const close = await this.#options.engine.listen({
      event: (event) => this.#onEvent(event),
      end: (error) => this.#reconnect(error ?? new Error("the event stream ended")),
    });
    this.#close = close;
  }

  #onEvent({ id, action, signal }: EngineEvent): void {
    if (IRRELEVANT_EVENT.test(action)) return;
    if (action === "kill") this.#signals.set(id, (this.#signals.get(id) ?? new Set<number>()).add(Number(signal)));
    else if (action === "start" || action === "die" || action === "destroy") this.#forgetSignals(id);
    if (action === "stop") this.#stops.add(id);
    else if (action === "start" || action === "destroy") this.#stops.delete(id);
    const connection = this.#close;
    this.#inspections.request(id).catch((error) => {
      // After a disconnect, the loop lists all containers again anyway.
      if (this.#close === connection) this.#reconnect(error);
    });
  }

  async #inspectAll(): Promise<void> {
    const before = new Map(this.#containers);
    const { engine } = this.#options;
    // In this order, a container that exits between the requests is in both lists instead of neither.
    const ids = new Set([...(await engine.list()), ...((await engine.listStopped?.()) ?? [])]);
    const rest = ids.values();
    const worker = async (): Promise<void> => {
      for (const id of rest) await this.#inspections.request(id);
    };
    await Promise.all(Array.from({ length: LISTING_CONCURRENCY }, worker));
    for (const id of ids) before.delete(id);
    // An unlisted container that has been inspected in the meantime has started since.
    for (const [id, { container }] of before)
      if (this.#containers.get(id)?.container === container) this.#update(id, undefined);
    for (const id of this.#signals.keys()) if (!this.#containers.has(id)) this.#forgetSignals(id);
  }

  #forgetSignals(id: string): void {
    this.#signals.delete(id);
    this.#signaledStarts.delete(id);
  }

  async #inspect(id: string): Promise<void> {
    if (this.#sink === undefined) return;
    const container = await this.#options.engine.inspect(id);
    if (container?.State.Status !== "exited") return this.#update(id, container);
    const known = this.#containers.get(id)?.container;
    const wasStopped =
      this.#stops.delete(id) || (known?.wasStopped && known.State.StartedAt === container.State.StartedAt);
    this.#update(id, wasStopped ? { ...container, wasStopped } : container);
  }

  /** Reports the differences to the container's previous state. */
  #update(id: string, inspected: ContainerInspection | undefined): void {
    const container = inspected && markUnprepared(inspected, this.#options.foreignProjects);
    const before = this.#containers.get(id);
    if (this.#signaledStarts.has(id) && this.#signaledStarts.get(id) !== container?.State.StartedAt)
      this.#forgetSignals(id);
    const task = this.#toTask(id, container);
    const report = container && this.#toReport(container, task);
    if (container !== undefined && isRetained(container)) {
      const isSameRun = before !== undefined && before.container.State.Pid === container.State.Pid;
      const processStart = isSameRun ? before.processStart : tryOr(() => this.#readProcessStart(container), undefined);
      this.#containers.set(id, { container, task, report, processStart });
    } else this.#containers.delete(id);
    this.#listed = undefined;

    const delta = diffTasks(toTaskMap(before?.task), toTaskMap(task));
    const tasksFollow = this.#hasReported && !isEmptyDelta(delta);
    if (!Bun.deepEquals(before?.report, report)) {
      const removed = report === undefined && before?.report !== undefined ? [before.report.id] : [];
      this.#sink?.changeContainers?.({ put: report === undefined ? [] : [report], removed }, tasksFollow);
    }
    if (tasksFollow) this.#sink?.change(delta);
  }

  #toReport(container: ContainerInspection, task: Task | undefined): ContainerReport | undefined {
    const { overlays, hasEndpoints = true, followsMesos } = this.#options;
    if (!hasEndpoints) return undefined;
    // The networks and the task of such a container belong to its allocation.
    if (findSharedAllocation(container) !== undefined) return reportName(container, undefined);
    return reportContainer(container, overlays, followsMesos?.()) ?? reportName(container, task);
  }

  /** Records a problem, and returns undefined, if the container has an invalid label or an unknown allocation. */
  #toTask(id: string, container: ContainerInspection | undefined): Task | undefined {
    const { agent, overlays, findLocalPorts, allocations } = this.#options;
    try {
      const signals = [...(this.#signals.get(id) ?? [])];
      const isStopping = container !== undefined && signals.some((signal) => isStopSignal(signal, container));
      const task = container && containerToTask(container, agent, isStopping, overlays, findLocalPorts);
      const allocationId = container && findSharedAllocation(container);
      const joined = task && allocationId ? joinAllocation(task, container, allocations?.find(allocationId)) : task;
      this.#problems.clear(id);
      return joined;
    } catch (error) {
      if (error instanceof NetError) {
        this.#problems.note(id, error);
        return undefined;
      }
      if (!(error instanceof ShapeError)) throw error;
      const tried = `use the labels of container ${container === undefined ? id : containerName(container)}`;
      const remedy = "recreate the container with valid labels to register it";
      this.#problems.note(id, new NetError("invalid", { tried, reason: error.message, remedy }));
      return undefined;
    }
  }

  /** Reports the initial task list. Later changes are reported per container. */
  #reportOnce(): void {
    if (this.#hasReported) return;
    this.#hasReported = true;
    this.#sink?.replace([...this.#containers.values()].flatMap(({ task }) => task ?? []));
  }
}

/** Services on other nodes depend on the exit status of a Compose container. */
function isRetained(container: ContainerInspection): boolean {
  const { State, Config } = container;
  return isRunning(container) || State.Status === "restarting" || Config.Labels?.[COMPOSE_SERVICE] !== undefined;
}

function toTaskMap(task: Task | undefined): TaskMap {
  return new Map(task === undefined ? [] : [[keyOfTask(task), task]]);
}

import type { Cancel } from "../../../lib/clock.ts";
import { messageOf, NetError, tryOr } from "../../../lib/error.ts";
import { ShapeError } from "../../../lib/formats/shape.ts";
import { readProcessStat } from "../../../lib/host/process-stat.ts";
import { type Controller, startController } from "../../../lib/scheduling/controller.ts";
import { REST_MS } from "../../../lib/scheduling/rest.ts";
import { Subscribers } from "../../../lib/scheduling/subscribers.ts";
import type { Services } from "../../../lib/services.ts";
import { keyOfTask } from "../../task.ts";
import { shortenId } from "../../workload.ts";
import type { LocalAgent } from "../agent.ts";
import { type ContainerInspection, containerName } from "../docker/container.ts";
import type { PodmanEngine } from "../docker/engine.ts";
import { KeyedQueue } from "../docker/keyed-queue.ts";
import { identifyContainer, type PreviousReports } from "../docker/labels.ts";
import { IRRELEVANT_EVENT } from "../docker/source.ts";
import { PODMAN_FRAMEWORK } from "../file/podman-files.ts";
import type { WatchDirectory } from "../file/source.ts";
import type { LocalOverlays } from "../overlays.ts";
import { Problems } from "../problems.ts";
import { diffTasks, isEmptyDelta, type Source, type SourceSink, type TaskMap } from "../source.ts";
import { findPodmanIdOfReport, findPodmanIdOfTask } from "./ids.ts";
import type { AttachedContainer, Labeling, PodmanLabels } from "./labeled-source.ts";
import type { PodmanSocket } from "./socket.ts";
import { watchStops } from "./stops.ts";
import { podmanContainerToTask } from "./task.ts";

/** How long a new container is withheld at most. After 3 s, its lease would identify it as an unknown container. */
export const MAX_HOLD_MS = 2500;
const POLL_INTERVAL_MS = 5000;
/** Interval between inspections of all containers. Podman's event log can be disabled. */
const REFRESH_MS = 60_000;
const MAX_CONCURRENT_REQUESTS = 8;
const API_SUBJECT = "api";
const STOPS_SUBJECT = "stops";

export interface PodmanSourceOptions extends Pick<Services, "clock" | "files" | "random"> {
  readonly engine: PodmanEngine;
  readonly watch?: WatchDirectory;
  readonly socket: PodmanSocket;
  readonly agent: LocalAgent;
  readonly overlays: LocalOverlays;
  /** This node's reports from earlier in this boot. They apply until Podman responds. */
  readonly previous: PreviousReports;
}

interface Entry {
  /** Undefined while the container is withheld. */
  labeling: Labeling | undefined;
  inspection?: ContainerInspection | undefined;
  needsInspection: boolean;
  cancelHold?: Cancel;
}

/**
 * Reads the labels of attached Podman containers from Podman's Docker-compatible API, and reports the tasks that they
 * define. Connects only while such containers exist, because a connection keeps the socket-activated service running.
 */
export class PodmanSource implements Source, PodmanLabels {
  readonly name = PODMAN_FRAMEWORK;
  readonly #options: PodmanSourceOptions;
  readonly #listeners = new Subscribers();
  readonly #problems = new Problems(
    (error) => this.#sink?.problem(error),
    (rest) => this.#sink?.problemResolved?.(rest),
  );
  /** Podman delays an inspection while it starts that container, which must not delay other containers. */
  readonly #inspections = new KeyedQueue((id) => this.#inspect(id), MAX_CONCURRENT_REQUESTS);
  readonly #attached = new Map<string, ReadonlyMap<string, AttachedContainer>>();
  /** The attached containers by short ID. */
  readonly #entries = new Map<string, Entry>();
  readonly #previous = new Map<string, Labeling>();
  #tasks: TaskMap = new Map();
  #isSocketMissing = false;
  #refreshedAt = 0;
  #sink: SourceSink | undefined;
  #controller: Controller | undefined;
  #close: (() => void) | undefined;
  #unsubscribe: Cancel | undefined;
  #unwatchStops: Cancel | undefined;

  constructor(options: PodmanSourceOptions) {
    this.#options = options;
    const { tasks, containers } = options.previous;
    for (const report of containers) {
      const id = findPodmanIdOfReport(report);
      if (id !== undefined) this.#previous.set(id, { identity: report.identity });
    }
    for (const task of tasks) {
      const id = findPodmanIdOfTask(task);
      if (id === undefined || this.#previous.get(id)?.task !== undefined) continue;
      // The netavark plugin's own tasks have addresses without network names.
      const isFromLabels = task.addresses.some(({ network }) => network !== undefined);
      this.#previous.set(id, { identity: task.identity, task: isFromLabels ? task : undefined });
    }
  }

  get isIdle(): boolean {
    return this.#entries.size === 0;
  }

  get notice(): string | undefined {
    if (!this.#isSocketMissing) return undefined;
    return `the labels of Podman containers are not read, because ${this.#options.socket.path} accepts no connections`;
  }

  /** Start this source before the sources that call `setAttached`. */
  start(sink: SourceSink): void {
    this.#sink = sink;
    this.#unsubscribe = this.#options.overlays.subscribe(() => {
      for (const [id, entry] of this.#entries) this.#label(id, entry);
      this.#report();
    });
    sink.replace([]);
  }

  async stop(): Promise<void> {
    this.#sink = undefined;
    this.#unsubscribe?.();
    for (const { cancelHold } of this.#entries.values()) cancelHold?.();
    this.#entries.clear();
    this.#disconnect();
    await this.#controller?.stop();
  }

  listTaskProblems(): readonly NetError[] {
    return this.#problems.list((subject) => subject !== API_SUBJECT && subject !== STOPS_SUBJECT);
  }

  find(id: string): Labeling | undefined {
    return this.#entries.get(id)?.labeling;
  }

  subscribe(listener: () => void): () => void {
    return this.#listeners.add(listener);
  }

  setAttached(source: string, containers: ReadonlyMap<string, AttachedContainer>): void {
    const before = this.#attached.get(source) ?? new Map<string, AttachedContainer>();
    if (this.#sink === undefined || Bun.deepEquals(before, containers)) return;
    this.#attached.set(source, containers);
    for (const [id, container] of containers) if (!Bun.deepEquals(container, before.get(id))) this.#invalidate(id);
    for (const id of before.keys()) {
      if (this.#attached.values().some((each) => each.has(id))) continue;
      this.#entries.get(id)?.cancelHold?.();
      this.#entries.delete(id);
      this.#problems.clear(id);
    }
    this.#report();
    if (this.isIdle) this.#suspend();
    else {
      this.#controller ??= this.#startController();
      this.#controller.request();
    }
  }

  /** While Podman does not respond, a task must not keep an address that another container can get. */
  #invalidate(id: string): void {
    const entry = this.#entries.getOrInsertComputed(id, () => this.#createEntry(id));
    entry.needsInspection = true;
    const attached = [...this.#attached.values()].flatMap((each) => each.get(id)?.addresses ?? []);
    const { identity, task } = entry.labeling ?? {};
    if (task === undefined || task.addresses.some(({ address }) => attached.includes(address))) return;
    entry.labeling = { identity };
    entry.inspection = undefined;
  }

  #createEntry(id: string): Entry {
    const { socket, clock } = this.#options;
    const labeling = socket.isDockerSocket() ? {} : (this.#previous.get(id) ?? (socket.exists() ? undefined : {}));
    this.#previous.delete(id);
    const entry: Entry = { labeling, needsInspection: true };
    if (labeling === undefined) entry.cancelHold = clock.schedule(MAX_HOLD_MS, () => this.#release([entry]));
    return entry;
  }

  #release(entries: Iterable<Entry>): void {
    const held = [...entries].filter(({ labeling }) => labeling === undefined);
    for (const entry of held) entry.labeling = {};
    if (held.length > 0) this.#report();
  }

  #startController(): Controller {
    const { clock, random } = this.#options;
    return startController(clock, {
      name: "podman-labels",
      run: () => this.#runPass(),
      pace: [POLL_INTERVAL_MS, REST_MS],
      minGapMs: 5,
      backoff: { first: 100, max: POLL_INTERVAL_MS },
      random,
      onFailure: (error) => this.#handleFailure(error),
    });
  }

  #suspend(): void {
    this.#controller?.cancel();
    this.#controller = undefined;
    this.#disconnect();
    this.#isSocketMissing = false;
    this.#problems.clearAll();
  }

  #disconnect(): void {
    this.#close?.();
    this.#close = undefined;
    this.#updateStopWatch();
  }

  /** Only a task can be a backend, so other containers cause no queries. */
  #updateStopWatch(): void {
    if (this.#close === undefined || this.#tasks.size === 0) {
      this.#unwatchStops?.();
      this.#unwatchStops = undefined;
      this.#problems.clear(STOPS_SUBJECT);
      return;
    }
    this.#unwatchStops ??= watchStops({
      ...this.#options,
      onList: (ids) => {
        this.#problems.clear(STOPS_SUBJECT);
        const running = new Set(ids.map(shortenId));
        for (const [id, entry] of this.#entries)
          if (!running.has(id) && entry.labeling?.task?.state === "running") this.#request(id, entry);
      },
      onFailure: (error) => this.#handleFailure(error, STOPS_SUBJECT),
    });
  }

  #handleFailure(cause: unknown, subject = API_SUBJECT): void {
    if (this.isIdle) return;
    const wanted = subject === API_SUBJECT ? "labels" : "states";
    const tried = `read the ${wanted} of Podman containers from ${this.#options.socket.path}`;
    const reason = (cause instanceof NetError ? cause.reason : undefined) ?? messageOf(cause);
    const remedy = "check podman.service; containers keep their last known labels";
    this.#problems.note(subject, new NetError("unavailable", { tried, reason, remedy, cause }));
  }

  async #runPass(): Promise<void> {
    const { clock } = this.#options;
    const wasConnected = this.#close !== undefined;
    if (!wasConnected && !(await this.#connect())) {
      this.#problems.clear(API_SUBJECT);
      return this.#release(this.#entries.values());
    }
    const needsRefresh = !wasConnected || clock.monotonic() - this.#refreshedAt >= REFRESH_MS;
    if (needsRefresh) this.#refreshedAt = clock.monotonic();
    for (const [id, entry] of this.#entries) if (needsRefresh || entry.needsInspection) this.#request(id, entry);
  }

  /** Returns false if there is no API to read. Subscribes before the inspections, so that no event is lost. */
  async #connect(): Promise<boolean> {
    const { engine, socket } = this.#options;
    const controller = this.#controller;
    // The Docker source already reports the containers of its own socket.
    const isDockerSocket = socket.isDockerSocket();
    const isListening = !isDockerSocket && (await socket.isListening());
    if (controller !== this.#controller || this.isIdle) return false;
    this.#isSocketMissing = !isDockerSocket && !isListening;
    if (!isListening) return false;
    const close = await engine.listen({
      event: ({ id, action }) => {
        const entry = this.#entries.get(shortenId(id));
        if (entry === undefined || IRRELEVANT_EVENT.test(action)) return;
        if (action === "kill" || action === "die") this.#drainIfExited(shortenId(id), entry);
        this.#request(shortenId(id), entry);
      },
      // The next pass reconnects. An immediate one would spin if every stream ended at once.
      end: () => this.#disconnect(),
    });
    if (controller === this.#controller && !this.isIdle) this.#close = close;
    else close();
    return true;
  }

  /** The event does not name the signal, and Podman delays the inspection until it has cleaned up the container. */
  #drainIfExited(id: string, entry: Entry): void {
    const { inspection } = entry;
    const pid = inspection?.State.Pid;
    if (!pid || tryOr(() => readProcessStat(this.#options.files, pid), undefined) !== undefined) return;
    entry.inspection = { ...inspection, State: { ...inspection.State, Status: "stopping" } };
    this.#label(id, entry);
    this.#report();
  }

  #request(id: string, entry: Entry): void {
    entry.needsInspection = false;
    this.#inspections.request(id).catch((error) => {
      entry.needsInspection = true;
      if (this.#entries.get(id) === entry) this.#handleFailure(error);
    });
  }

  async #inspect(id: string): Promise<void> {
    const entry = this.#entries.get(id);
    if (entry === undefined) return;
    const inspection = await this.#options.engine.inspect(id);
    if (this.#entries.get(id) !== entry) return;
    entry.cancelHold?.();
    entry.inspection = inspection;
    // A container that is being removed keeps its identity until it is detached.
    entry.labeling = { identity: entry.labeling?.identity };
    this.#label(id, entry);
    this.#problems.clear(API_SUBJECT);
    this.#report();
  }

  #label(id: string, entry: Entry): void {
    const { inspection } = entry;
    if (inspection === undefined) return;
    const identity = identifyContainer(inspection);
    entry.labeling = { identity };
    // The plugin's name is the one that resolves without labels. In a pod, the API has only the infra container's name.
    const [Name = inspection.Name] = [...this.#attached.values()].flatMap((each) => each.get(id)?.name ?? []);
    try {
      entry.labeling = {
        identity,
        task: podmanContainerToTask({ ...inspection, Name }, this.#options.agent, this.#options.overlays),
      };
      this.#problems.clear(id);
    } catch (error) {
      if (!(error instanceof ShapeError)) throw error;
      const tried = `use the labels of container ${containerName(inspection)}`;
      const remedy = "recreate the container with valid labels to register it";
      this.#problems.note(id, new NetError("invalid", { tried, reason: error.message, remedy }));
    }
  }

  /** The tasks come first, so that a renamed container is never identified by its container name. */
  #report(): void {
    this.#publishTasks();
    this.#updateStopWatch();
    this.#listeners.notify();
  }

  #publishTasks(): void {
    const tasks = [...this.#entries.values()].flatMap(({ labeling }) => labeling?.task ?? []);
    const before = this.#tasks;
    this.#tasks = new Map(tasks.map((task) => [keyOfTask(task), task]));
    const delta = diffTasks(before, this.#tasks);
    if (!isEmptyDelta(delta)) this.#sink?.change(delta);
  }
}

import type { NetError } from "../../../lib/error.ts";
import type { ContainerReport } from "../../container.ts";
import type { Identity } from "../../identity.ts";
import { keyOfTask, type Task, taskKey } from "../../task.ts";
import { type ContainerDelta, diffTasks, isEmptyDelta, type Source, type SourceSink, type TaskMap } from "../source.ts";
import { findPodmanIdOfReport, findPodmanIdOfTask } from "./ids.ts";

/** The result of reading a container's labels. Empty if they are unavailable. */
export interface Labeling {
  readonly identity?: Identity | undefined;
  readonly task?: Task | undefined;
}

/** A container as the network plugin has recorded it. */
export interface AttachedContainer {
  /** For an infra container, Podman passes the pod's name. */
  readonly name: string;
  readonly addresses: readonly string[];
}

export interface PodmanLabels {
  /** Replaces the containers that one source reports, by short ID. */
  setAttached(source: string, containers: ReadonlyMap<string, AttachedContainer>): void;
  /** Returns undefined while the container must stay unreported, because its labels are about to arrive. */
  find(id: string): Labeling | undefined;
  subscribe(listener: () => void): () => void;
}

/**
 * Adds labels to the Podman containers that the CNI source or the task file source reports. Withholds a new container
 * until its labels are known, because policies close the addresses that no report identifies.
 */
export class LabeledSource implements Source {
  readonly name: string;
  readonly containerPrefix?: string;
  readonly #source: Source;
  readonly #labels: PodmanLabels;
  /** The source's own reports of Podman containers. */
  readonly #tasks = new Map<string, Task>();
  readonly #containers = new Map<string, ContainerReport>();
  #reportedTasks: TaskMap = new Map();
  #reportedContainers: ReadonlyMap<string, ContainerReport> = new Map();
  #unsubscribe: (() => void) | undefined;

  constructor(source: Source, labels: PodmanLabels) {
    this.name = source.name;
    if (source.containerPrefix !== undefined) this.containerPrefix = source.containerPrefix;
    this.#source = source;
    this.#labels = labels;
  }

  get isIdle(): boolean {
    return this.#source.isIdle === true;
  }

  listTaskProblems(): readonly NetError[] {
    return this.#source.listTaskProblems?.() ?? [];
  }

  start(sink: SourceSink): void {
    this.#unsubscribe = this.#labels.subscribe(() => this.#report(sink));
    this.#source.start({
      replace: (tasks) => {
        this.#tasks.clear();
        const others = this.#takeTasks(tasks);
        this.#announce();
        this.#reportedTasks = this.#labelTasks();
        sink.replace([...others, ...this.#reportedTasks.values()]);
      },
      change: ({ put, removed }) => {
        const ended = removed.filter((end) => !this.#tasks.delete(taskKey(end)));
        const others = { put: this.#takeTasks(put), removed: ended };
        if (!isEmptyDelta(others)) sink.change(others);
        this.#announce();
        this.#report(sink);
      },
      changeContainers: (delta) => {
        const others = this.#takeContainers(delta);
        if (others.put.length + others.removed.length > 0) sink.changeContainers?.(others);
        this.#announce();
        this.#report(sink);
      },
      problem: (error) => sink.problem(error),
      problemResolved: (rest) => sink.problemResolved?.(rest),
    });
  }

  stop(): Promise<void> {
    this.#unsubscribe?.();
    return this.#source.stop();
  }

  /** Stores the tasks of Podman containers, and returns the others. */
  #takeTasks(tasks: readonly Task[]): Task[] {
    const { podman = [], others = [] } = Object.groupBy(tasks, (task) =>
      findPodmanIdOfTask(task) ? "podman" : "others",
    );
    for (const task of podman) this.#tasks.set(keyOfTask(task), task);
    return others;
  }

  #takeContainers({ put, removed }: ContainerDelta): ContainerDelta {
    const ended = removed.filter((id) => !this.#containers.delete(id));
    for (const report of put) if (findPodmanIdOfReport(report)) this.#containers.set(report.id, report);
    return { put: put.filter(({ id }) => !this.#containers.has(id)), removed: ended };
  }

  #announce(): void {
    const attached = new Map<string, AttachedContainer>();
    for (const task of this.#tasks.values()) {
      const id = findPodmanIdOfTask(task) ?? "";
      // The further tasks are aliases.
      if (attached.has(id) && task.id !== `${id}.0`) continue;
      attached.set(id, { name: task.name, addresses: task.addresses.map(({ address }) => address) });
    }
    for (const report of this.#containers.values()) {
      const addresses = report.networks.flatMap((network) => network.addresses);
      attached.set(findPodmanIdOfReport(report) ?? "", { name: report.name, addresses });
    }
    this.#labels.setAttached(this.name, attached);
  }

  #labelTasks(): TaskMap {
    const tasks = new Map<string, Task>();
    for (const [key, task] of this.#tasks) {
      const labeling = this.#labels.find(findPodmanIdOfTask(task) ?? "");
      if (labeling === undefined || (labeling.task && keyOfTask(labeling.task) === key)) continue;
      // The plugin registers every container, because it does not know the labels.
      if (labeling.identity?.isOneOff) continue;
      tasks.set(key, addIdentity(task, labeling));
    }
    return tasks;
  }

  #report(sink: SourceSink): void {
    const [tasks, containers] = [this.#labelTasks(), new Map<string, ContainerReport>()];
    for (const [id, report] of this.#containers) {
      const labeling = this.#labels.find(findPodmanIdOfReport(report) ?? "");
      if (labeling !== undefined) containers.set(id, addIdentity(report, labeling));
    }
    const [delta, before] = [diffTasks(this.#reportedTasks, tasks), this.#reportedContainers];
    [this.#reportedTasks, this.#reportedContainers] = [tasks, containers];
    const put = [...containers.values()].filter((report) => !Bun.deepEquals(report, before.get(report.id)));
    const removed = [...before.keys()].filter((id) => !containers.has(id));
    if (put.length + removed.length > 0) sink.changeContainers?.({ put, removed });
    if (!isEmptyDelta(delta)) sink.change(delta);
  }
}

function addIdentity<T extends Task | ContainerReport>(report: T, { identity }: Labeling): T {
  return identity === undefined ? report : { ...report, identity };
}

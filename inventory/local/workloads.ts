import { IndexedKeys } from "../../lib/collections/indexed-keys.ts";
import { KeyedValues } from "../../lib/collections/keyed-values.ts";
import { catchNetError, type NetError } from "../../lib/error.ts";
import { compareText } from "../../lib/text/compare.ts";
import { isRenamedPodmanTask } from "../adapters/podman/ids.ts";
import { type ContainerReport, isOnOverlay, UNKNOWN_RUNTIME } from "../container.ts";
import type { Identity } from "../identity.ts";
import {
  type HostPorts,
  isTaskKey,
  kindOf,
  listRecordAddresses,
  localIdOf,
  type WorkloadIdentity,
  type WorkloadRecord,
} from "../record.ts";
import { isEndMarker } from "../report-order.ts";
import { keyOfTask, type Task } from "../task.ts";
import { findContainerId, nameContainer, nameTask } from "./names.ts";

/** What the address leases and the firewall add to a workload. */
export interface Lease {
  /** These apply if no task and no container names the workload. */
  readonly names: WorkloadIdentity;
  readonly identity?: Identity | undefined;
  /** True if no runtime reports the container, so that the lease alone makes it a workload. */
  readonly isUnreported?: boolean | undefined;
  /** The overlay addresses that no runtime reports. */
  readonly addresses: readonly string[];
  readonly hostPorts?: readonly HostPorts[] | undefined;
  /** The networks of an unreported container that is on no overlay. */
  readonly container?: ContainerReport | undefined;
  /** Docker's ID for the container of a Mesos task. Mesos does not know it, so only the address reveals it. */
  readonly dockerId?: string | undefined;
}

/** Receives the records. `id` is the result of `localIdOf`. */
export interface RecordSink {
  /** Throws a NetError if the record is invalid, and withdraws the previous one. */
  put(id: string, record: WorkloadRecord): void;
  /** Throws like `put`, but changes nothing. */
  check(record: WorkloadRecord): void;
  remove(id: string): void;
}

const NONE: readonly never[] = [];

/**
 * Joins the tasks, containers and leases of this node into one record for each workload. Each part replaces only
 * itself, so a part of the previous run stays until its own source responds.
 */
export class LocalWorkloads {
  readonly #sink: RecordSink;
  readonly #tasks = new KeyedValues(keyOfTask);
  /** The keys of the Docker, Podman and Nomad tasks, by container ID. */
  readonly #taskKeys = new IndexedKeys();
  readonly #containers = new Map<string, ContainerReport>();
  /** By workload. */
  #leases: ReadonlyMap<string, Lease> = new Map();
  /** The workload of each `Lease.dockerId`. */
  #adopters: ReadonlyMap<string, string> = new Map();
  /** The parts that the running sources have not reported yet. */
  readonly #inherited = { tasks: new Set<string>(), containers: new Set<string>(), hasLeases: false };

  constructor(sink: RecordSink) {
    this.#sink = sink;
  }

  get leases(): ReadonlyMap<string, Lease> {
    return this.#leases;
  }

  /** Lists Docker's reports of the containers that run Mesos tasks. */
  listMesosContainers(): ContainerReport[] {
    return [...this.#containers.values().filter(({ runtime }) => runtime === "mesos")];
  }

  /** Takes over the records that the previous run has published. Call this first. */
  inherit(records: Iterable<WorkloadRecord>): void {
    const leases = new Map<string, Lease>();
    for (const record of records) {
      for (const task of record.tasks) {
        const key = keyOfTask(task);
        this.#store(key, task, record.containerId);
        this.#inherited.tasks.add(key);
      }
      const { container } = record;
      if (container !== undefined && container.runtime !== UNKNOWN_RUNTIME)
        this.#containers.set(container.id, container);
      const lease = readLease(record);
      if (lease !== undefined) leases.set(localIdOf(record), lease);
    }
    this.#storeLeases(leases);
    this.#inherited.hasLeases = leases.size > 0;
    this.retireContainers();
  }

  /** Call this when the sources stop. Their successors may miss the end of a container. */
  retireContainers(): void {
    for (const id of this.#containers.keys()) this.#inherited.containers.add(id);
  }

  /** Withdraws the inherited containers whose IDs start with `prefix`. */
  dropInheritedContainers(prefix = ""): void {
    for (const id of this.#inherited.containers) if (id.startsWith(prefix)) this.removeContainer(id);
  }

  dropInheritedTasks(): void {
    for (const key of this.#inherited.tasks) this.removeTask(key);
  }

  dropInheritedLeases(): void {
    if (this.#inherited.hasLeases) this.setLeases(new Map());
  }

  /** Throws a NetError if the task is invalid, and withdraws its previous state. */
  putTask(key: string, task: Task): void {
    const containerId = findContainerId(task);
    // A marker overrides the reports of other nodes, and no other node reports the task of a container.
    if (containerId !== undefined && isEndMarker({ body: task })) {
      this.removeTask(key);
      return;
    }
    const id = containerId ?? key;
    this.#inherited.tasks.delete(key);
    this.#store(key, task, containerId);
    try {
      this.#publish(id);
    } catch (error) {
      // A task that is invalid, or one too many, must not take the workload's other parts with it.
      if (!this.#isValid(join(id, this.#listTasks(id), undefined, undefined))) this.removeTask(key);
      throw error;
    }
  }

  removeTask(key: string): void {
    const task = this.#tasks.get(key);
    if (task === undefined) return;
    const containerId = findContainerId(task);
    this.#inherited.tasks.delete(key);
    this.#tasks.delete(key);
    if (containerId !== undefined) this.#taskKeys.delete(containerId, key);
    this.#republish(containerId ?? key);
  }

  /** Throws like {@link putTask}. */
  putContainer(report: ContainerReport): void {
    const container = putOverlaysFirst(report);
    const { id } = container;
    try {
      this.#sink.check({ containerId: id, names: nameContainer(container), tasks: NONE, container });
    } catch (error) {
      this.removeContainer(id);
      throw error;
    }
    this.#inherited.containers.delete(id);
    this.#containers.set(id, container);
    this.#publish(this.#adopters.get(id) ?? id);
  }

  removeContainer(id: string): void {
    this.#inherited.containers.delete(id);
    if (this.#containers.delete(id)) this.#republish(this.#adopters.get(id) ?? id);
  }

  /** Replaces all leases. Returns the errors of the records that could not take theirs, by workload. */
  setLeases(leases: ReadonlyMap<string, Lease>): Map<string, NetError> {
    const before = this.#leases;
    this.#storeLeases(leases);
    this.#inherited.hasLeases = false;
    const changed = [...before.keys(), ...leases.keys()].filter(
      (id) => !Bun.deepEquals(before.get(id), leases.get(id)),
    );
    const moved = changed.flatMap((id) => [before.get(id)?.dockerId ?? [], leases.get(id)?.dockerId ?? []].flat());
    const errors = new Map<string, NetError>();
    for (const id of new Set([...changed, ...moved])) {
      const error = this.#republish(id);
      if (error !== undefined) errors.set(id, error);
    }
    return errors;
  }

  #store(key: string, task: Task, containerId: string | undefined): void {
    this.#tasks.set(key, task);
    if (containerId !== undefined) this.#taskKeys.add(containerId, key);
  }

  #storeLeases(leases: ReadonlyMap<string, Lease>): void {
    this.#leases = leases;
    this.#adopters = new Map([...leases].flatMap(([id, { dockerId }]) => (dockerId ? [[dockerId, id] as const] : [])));
  }

  #isValid(record: WorkloadRecord | undefined): record is WorkloadRecord {
    return record !== undefined && catchNetError(() => void this.#sink.check(record)) === undefined;
  }

  #republish(id: string): NetError | undefined {
    return catchNetError(() => void this.#publish(id));
  }

  #publish(id: string): void {
    const tasks = this.#listTasks(id);
    const lease = this.#leases.get(id);
    const isAdopted = (this.#adopters.get(id) ?? id) !== id;
    const container = isAdopted ? undefined : this.#containers.get(lease?.dockerId ?? id);
    try {
      this.#write(id, join(id, tasks, container, lease));
    } catch (error) {
      // If the parts are too large together, the workload keeps the more important ones.
      const reduced = [container, undefined].map((kept) => join(id, tasks, kept, undefined));
      const valid = reduced.find((record) => this.#isValid(record));
      this.#write(id, valid);
      throw error;
    }
  }

  #write(id: string, record: WorkloadRecord | undefined): void {
    if (record === undefined) this.#sink.remove(id);
    else this.#sink.put(id, record);
  }

  /** The first task names the workload. */
  #listTasks(id: string): Task[] {
    if (isTaskKey(id)) {
      const task = this.#tasks.get(id);
      return task === undefined ? [] : [task];
    }
    const tasks = this.#taskKeys
      .list(id)
      .toSorted(compareText)
      .flatMap((key) => this.#tasks.get(key) ?? []);
    return tasks.sort((a, b) => Number(isRenamedPodmanTask(b)) - Number(isRenamedPodmanTask(a)));
  }
}

/** The first address represents a workload, so it should be one that other nodes can reach. */
function putOverlaysFirst(container: ContainerReport): ContainerReport {
  if (container.networks.length < 2) return container;
  const networks = container.networks.toSorted((a, b) => Number(isOnOverlay(b)) - Number(isOnOverlay(a)));
  return { ...container, networks };
}

/** Builds the fields in their canonical order, so that gossip need not retain an encoded copy. */
function join(
  id: string,
  tasks: readonly Task[],
  reported: ContainerReport | undefined,
  lease: Lease | undefined,
): WorkloadRecord | undefined {
  const [task] = tasks;
  if (task !== undefined && reported === undefined && lease === undefined && isTaskKey(id))
    return { names: nameTask(task, undefined), tasks };
  const container = reported ?? (task === undefined ? lease?.container : undefined);
  // Docker knows a Mesos task's container only under a name that the task's policies do not select.
  const isNamedByLease = task === undefined && lease !== undefined && (reported === undefined || lease.dockerId);
  if (isNamedByLease && !lease.isUnreported && !isTaskKey(id)) return undefined;
  const names = isNamedByLease ? lease.names : task ? nameTask(task, container) : container && nameContainer(container);
  if (names === undefined) return undefined;
  const record: WorkloadRecord = {
    ...(isTaskKey(id) ? task === undefined && { taskKey: id } : { containerId: id }),
    names,
    tasks,
    ...(container && { container }),
    ...(isNamedByLease && lease.identity && { identity: lease.identity }),
  };
  const known = listRecordAddresses(record);
  const leased = lease?.addresses.filter((address) => !known.includes(address)) ?? NONE;
  return { ...record, ...(leased.length > 0 && { leased }), ...(lease?.hostPorts && { hostPorts: lease.hostPorts }) };
}

function readLease(record: WorkloadRecord): Lease | undefined {
  const { containerId, taskKey, names, container, identity, leased, hostPorts } = record;
  const isUnknown = container?.runtime === UNKNOWN_RUNTIME;
  const isUnreported = containerId !== undefined && (isUnknown || kindOf(record) === "attachment");
  const dockerId = container?.runtime === "mesos" && names.runtimeId !== container.id ? container.id : undefined;
  if (!isUnreported && (taskKey ?? leased ?? hostPorts ?? dockerId) === undefined) return undefined;
  return {
    names,
    identity,
    isUnreported,
    // The addresses must outlast Docker's report, if only the lease makes the container a workload.
    addresses: isUnreported && !isUnknown ? listRecordAddresses(record) : (leased ?? NONE),
    hostPorts,
    dockerId,
    ...(isUnknown && { container }),
  };
}

import type { ContainerReport } from "./container.ts";
import type { Identity } from "./identity.ts";
import type { Flagged } from "./reachable.ts";
import { keyOfTask, type Protocol, type Task } from "./task.ts";

/**
 * What a node publishes about one workload. The node that runs a container joins all parts (local/workloads.ts). A
 * Mesos master knows only the task.
 */
export interface WorkloadRecord {
  /** Unique on the node. Absent if a task identifies the workload, as for Mesos and task files. */
  readonly containerId?: string;
  /** Set if the record has no task, but adds the other parts to a task that only Mesos masters report. */
  readonly taskKey?: string;
  readonly names: WorkloadIdentity;
  /** The registrations for task names, virtual IPs and routes. Only a container can have several. */
  readonly tasks: readonly Task[];
  readonly container?: ContainerReport;
  /** The labels of a workload that neither a task nor its own container describes. */
  readonly identity?: Identity;
  /** The overlay addresses that only a lease reveals. */
  readonly leased?: readonly string[];
  readonly hostPorts?: readonly HostPorts[];
}

/** The fields are those of `Workload`. The optional ones are absent if they follow from the first task. */
export interface WorkloadIdentity {
  readonly runtime: string;
  readonly group: string;
  readonly service: string;
  readonly instance?: string;
  readonly runtimeId?: string;
  /** Also absent for a container whose Mesos task has not been reported. */
  readonly selector?: SelectorName;
}

/** How the selector keys `framework` and `name` identify a workload. */
export interface SelectorName {
  readonly framework: string;
  readonly name: string;
}

/** The host ports that a node forwards to each of these container addresses. */
export interface HostPorts {
  readonly addresses: readonly string[];
  readonly ranges: readonly HostPortRange[];
}

/** `count` consecutive host ports that lead to consecutive container ports. */
export interface HostPortRange {
  readonly protocol: Protocol;
  readonly host: number;
  readonly container: number;
  readonly count: number;
}

/** One node's record of a workload. The fields are those of a fact. */
export interface WorkloadReport extends Flagged {
  readonly kind: "workload";
  readonly owner: string;
  /** The result of {@link keyOfRecord}, and the workload's ID. */
  readonly key: string;
  readonly version: number;
  readonly observedAt: number;
  readonly body: WorkloadRecord;
}

/** Identifies a workload among those of one node: its container ID, or else its task's key. */
export function localIdOf({ containerId, taskKey = "", tasks: [task] }: WorkloadRecord): string {
  return containerId ?? (task === undefined ? taskKey : keyOfTask(task));
}

/** A task's key is the same in the records of its node and of the Mesos masters. A container ID has no slash. */
export function isTaskKey(id: string): boolean {
  return id.includes("/");
}

/** Returns the cluster-wide ID of a workload. */
export function qualifyId(localId: string, owner: string): string {
  return isTaskKey(localId) ? localId : `${owner}~${localId}`;
}

export function keyOfRecord(record: WorkloadRecord, owner: string): string {
  return qualifyId(localIdOf(record), owner);
}

/** The most detailed part of a record. An `attachment` is a container that is named after its address lease. */
export type WorkloadKind = "task" | "container" | "attachment";

export function kindOf({ tasks, container, names }: WorkloadRecord): WorkloadKind {
  if (tasks.length > 0) return "task";
  return container === undefined || (container.runtime === "mesos" && names.selector) ? "attachment" : "container";
}

/** Lists the addresses of the workload's own network namespace. May repeat an address. */
export function listRecordAddresses({ tasks: [task], container, leased }: WorkloadRecord): string[] {
  const addresses = task === undefined ? [] : listTaskAddresses(task).map(({ address }) => address);
  for (const network of container?.networks ?? []) addresses.push(...network.addresses);
  return leased === undefined ? addresses : [...addresses, ...leased];
}

/** Returns the addresses that belong to the task's own network namespace. */
export function listTaskAddresses({ mode, addresses, agent }: Task): Task["addresses"] {
  return mode === "host" ? [] : addresses.filter(({ address }) => !agent.addresses.includes(address));
}

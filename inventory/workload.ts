import type { TrieMap } from "../lib/collections/trie.ts";
import type { ContainerReport } from "./container.ts";
import type { IgnoredLabels } from "./identity.ts";
import type { Flagged } from "./reachable.ts";
import type { SelectorName, WorkloadKind } from "./record.ts";
import type { Health, RegisteredTask, TaskPort, TaskState } from "./task.ts";

/** A container or host process, whatever its runtime. */
export interface Workload extends Flagged {
  /** Unique in the cluster, and opaque. */
  readonly id: string;
  /** `mesos`, `docker`, `podman`, `containerd`, `file`, `balancer` for a layer 7 pool, or `cni` if it is unknown. */
  readonly runtime: string;
  /** The framework, project or namespace. By default, the runtime's name. */
  readonly group: string;
  /** Shared by all replicas. */
  readonly service: string;
  /** The container name or task ID. Unique within a runtime on one node. */
  readonly instance: string;
  /** The runtime's ID for the container or task. The ID of a container may be shortened. */
  readonly runtimeId: string;
  /** The node's ID and name. On a host that is not a node, both are the Mesos agent ID. */
  readonly node: string;
  readonly nodeName: string;
  /** If true, the workload has no addresses of its own. */
  readonly usesHostNetwork: boolean;
  readonly addresses: readonly WorkloadAddress[];
  /** The declared and the published ports. */
  readonly ports: readonly TaskPort[];
  /** The labels that policies can select. */
  readonly labels: Readonly<Record<string, string>>;
  /** Mesos `NetworkInfo.groups`, sorted. */
  readonly networkGroups: readonly string[];
  /** The number of labels and network groups that exceeded the limits. */
  readonly omittedLabels: number;
  /** The labels that only the container's image supplies. */
  readonly ignored: IgnoredLabels | undefined;
  readonly state: TaskState;
  readonly health: Health;
  /** When the state began or was observed, as Unix time in milliseconds. */
  readonly since: number;
  /** Workloads that have the same address and the same value here run in one network namespace. */
  readonly pod: string | undefined;
  /** The registrations for task names, virtual IPs and routes. A Podman container has one for each alias. */
  readonly tasks: readonly RegisteredTask[];
  /** The container's short names on each network. */
  readonly container: ContainerReport | undefined;
  readonly kind: WorkloadKind;
  /** Undefined for a container whose Mesos task has not been reported yet. Such a workload holds no address. */
  readonly selector: SelectorName | undefined;
}

export type WorkloadNames = Pick<
  Workload,
  "id" | "runtime" | "group" | "service" | "instance" | "runtimeId" | "selector" | "tasks" | "container"
>;

export interface WorkloadAddress {
  /** In canonical text. */
  readonly address: string;
  /** The overlay, or else the runtime's name for the network if it is known. */
  readonly network: string | undefined;
  /** Other nodes can use an address with the scope `node` for other containers. `routed` is outside the overlays. */
  readonly scope: "overlay" | "routed" | "node";
}

/** The fields that select the workloads of a listing. */
export type WorkloadSummary = Pick<Workload, "id" | "runtime" | "group" | "state" | "reachable">;

/**
 * The cluster's workloads at one moment. It is immutable, and builds each workload on demand, so compare workloads by
 * ID or by value.
 */
export interface Inventory {
  /** The tasks of all workloads, by `keyOfTask`. Each view delta lists their changes as `registrations`. */
  readonly registrations: TrieMap<RegisteredTask>;
  get(id: string): Workload | undefined;
  /** Visits every workload, so use it only for a command, or in time slices. */
  values(): Generator<Workload>;
  /** Like `values`, but several times faster. */
  names(): Generator<WorkloadNames>;
  /** Faster still, for a listing that builds only the workloads of one page. */
  summaries(): Generator<WorkloadSummary>;
  /** Visits only the workloads that have a `container` or no task, without the cost of the others. */
  containers(): Generator<Workload>;
  /** Returns the workload to which this node's packets for a canonical address go. */
  at(address: string): Workload | undefined;
  /** Returns all workloads that report an address, including those that another has replaced and those out of scope. */
  claimants(address: string): readonly Workload[];
  /** Returns the workload of a registration. For one that has ended, only the registration is used. */
  ofTask(task: RegisteredTask): Workload;
  /** Returns the IDs of the workloads that may differ. The cost is proportional to the changes. */
  since(before: Inventory): ReadonlySet<string>;
  /** Like `since`, but omits most workloads that `containers` omits, without building them. */
  containersSince(before: Inventory): string[];
  /** Returns the overlay whose range contains a canonical address. */
  overlayOf(address: string): string | undefined;
  /** Visits the workloads to which their nodes forward one of these host ports, with each such port. */
  atHostPorts(numbers: ReadonlySet<number>): Generator<{ readonly workload: Workload; readonly port: TaskPort }>;
  /** Adds the host ports that lead to these addresses of a workload. `Workload.ports` covers all of its addresses. */
  withHostPorts(declared: readonly TaskPort[], id: string, addresses: readonly string[]): readonly TaskPort[];
}

const CONTAINER_ID = /^[0-9a-f]{64}$/;
const SHORT_ID_LENGTH = 12;

/** Shortens a container ID as the runtimes do. Returns any other ID unchanged. */
export function shortenId(id: string): string {
  return CONTAINER_ID.test(id) ? id.slice(0, SHORT_ID_LENGTH) : id;
}

/**
 * Returns a workload's short names. A CNI container whose runtime reports no names is called by its ID, so that a
 * reverse lookup of any attached container succeeds.
 */
export function findShortNames({
  container,
  runtime,
  runtimeId,
  instance,
  addresses,
  kind,
}: Workload): ContainerReport | undefined {
  if (container !== undefined || kind !== "attachment" || runtime === "mesos" || runtime === "docker") return container;
  const byOverlay = Map.groupBy(addresses, ({ network, scope }) => (scope === "overlay" ? network : undefined));
  const networks = [...byOverlay].flatMap(([overlay, entries]) =>
    overlay === undefined
      ? []
      : { overlay, network: overlay, addresses: entries.map(({ address }) => address), aliases: [] },
  );
  return { id: runtimeId, name: instance, networks };
}

/** Returns the ID by which findings name a workload: that of its task, or else that of its container. */
export function findSubjectId({ kind, tasks: [task], container, runtimeId }: Workload): string {
  return task?.body.id ?? (kind === "container" ? container?.id : undefined) ?? runtimeId;
}

/** The reason why a container that has a service's name is not one of its replicas. */
export type Exclusion = "one-off" | "unprepared";

export function findExclusion({ container }: Pick<Workload, "container">): Exclusion | undefined {
  const { isOneOff, isUnprepared } = container?.identity ?? {};
  return isOneOff ? "one-off" : isUnprepared ? "unprepared" : undefined;
}

export function isReplica(workload: Pick<Workload, "container">): boolean {
  return findExclusion(workload) === undefined;
}

/** Returns `SERVICE.GROUP`, the name of all replicas. */
export function formatService({ service, group }: Pick<Workload, "service" | "group">): string {
  return `${service}.${group}`;
}

/** Returns `INSTANCE@NODE`, the name of one replica. */
export function formatInstance({ instance, nodeName }: Pick<Workload, "instance" | "nodeName">): string {
  return `${instance}@${nodeName}`;
}

/** Returns `INSTANCE (SERVICE.GROUP)`, for a message that has no use for the node. */
export function formatReplica(workload: Pick<Workload, "instance" | "service" | "group">): string {
  return `${shortenId(workload.instance)} (${formatService(workload)})`;
}

/** Names a task and its service in a message, without a lookup of its container. */
export function describeTask(task: RegisteredTask): string {
  return `task ${shortenId(task.body.id)} of ${formatService(task)}`;
}

/** Names a task in a message. A runtime's container ID is replaced with the instance and its service. */
export function formatTask(inventory: Inventory, task: RegisteredTask): string {
  const workload = inventory.ofTask(task);
  const { instance } = workload;
  return instance === task.body.id ? shortenId(instance) : formatReplica(workload);
}

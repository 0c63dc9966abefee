import type { Claimant, Refusal } from "./claims/claim.ts";
import type { Identity } from "./identity.ts";
import type { L7Labels } from "./l7-labels.ts";
import { LIMIT } from "./limit.ts";
import type { Flagged } from "./reachable.ts";

/** Transport protocols supported by ports and virtual IPs. */
export type Protocol = "tcp" | "udp" | "sctp";

/**
 * Lifecycle state. Only `running` tasks have DNS records. `killing` tasks remain virtual IP backends with weight 0.
 * Mesos TASK_RUNNING and TASK_KILLING map directly, final states map to `terminal`, and the rest to `preparing`.
 */
export type TaskState = "preparing" | "running" | "killing" | "terminal";

/** Health check result. A task without a check is `unknown` and is treated as healthy. */
export type Health = "healthy" | "unhealthy" | "unknown";

/** The container runtime. */
export type Runtime = "mesos" | "docker" | "other";

/**
 * How clients reach the task: in the node's network namespace (`host`), through mapped host ports (`bridge`), or at its
 * own cluster-wide address (`container`).
 */
export type NetworkMode = "host" | "bridge" | "container";

/** The Mesos DiscoveryInfo.Visibility value. */
export type Visibility = "framework" | "cluster" | "external";

/** The origin of a report: the task's own node (Mesos agent, Docker or task files) or the leading Mesos master. */
export type Observer = "node" | "master";

/** An address of a task's container, in the order in which the runtime reports them. */
export interface TaskAddress {
  /** IPv4 or IPv6 address in canonical text (`formatIp`), without prefix length. */
  readonly address: string;
  /** The CNI or Docker network name, if the runtime reports it. */
  readonly network?: string;
  /** Set by each node's view where it matters (facts/task-paths.ts), and never published. */
  readonly path?: AddressPath;
  /** Set with the path `conflict` if the task's node reports the network as local. No name then has the address. */
  readonly isHostLocal?: true;
}

/**
 * How a node reaches an address of another node's task:
 * - `overlay`: through the overlay. The path is `preferred` if the node avoids host ports.
 * - `bridge`: only if the operator has added routes, because the subnet belongs to a host's own interface.
 * - `doubtful`: like `conflict` by all signs, but `task_reach` declares the network as routed.
 * - `conflict`: not at all, because the address exists only on its host, and may lead to a local container.
 */
export type AddressPath = "overlay" | "preferred" | "bridge" | "doubtful" | "conflict";

/** A port's load balancing labels. Values stay unparsed so that the load balancer can report errors. */
export interface PortBalance {
  /** Label `L4LB_SCHEDULER`: `wlc`, `rr`, `sh`, `mh`. */
  readonly scheduler?: string;
  /** Label `L4LB_AFFINITY`: seconds. */
  readonly affinity?: string;
  /** Label `L4LB_WEIGHT`: the task's relative weight. */
  readonly weight?: string;
  /** Label `L4LB_SHARED`: `true` or `false`. See {@link isSharedPort}. */
  readonly shared?: string;
  /** Set if only a published port, and no label, has set `shared`. Internal networks cannot use such a port. */
  readonly isImplied?: boolean;
}

/**
 * Reads the load balancing labels through `labelOf`, or returns undefined if none is set. A value that is too long is
 * truncated instead of dropped, so that the load balancer can still report which label is invalid.
 */
export function readBalanceLabels(labelOf: (name: string) => string | undefined): PortBalance | undefined {
  const entries = BALANCE_LABELS.flatMap(([field, name]) => {
    const value = labelOf(name);
    return value === undefined ? [] : [[field, value.slice(0, LIMIT.word)] as const];
  });
  return entries.length === 0 ? undefined : Object.fromEntries(entries);
}

const BALANCE_LABELS = [
  ["scheduler", "L4LB_SCHEDULER"],
  ["affinity", "L4LB_AFFINITY"],
  ["weight", "L4LB_WEIGHT"],
  ["shared", "L4LB_SHARED"],
] as const;

/** A port merged from mappings, resources and discovery information. At least one of `host` and `container` is set. */
export interface TaskPort {
  readonly protocol: Protocol;
  /** The mapped host port, 1 to 65535. Absent if unmapped, and in host mode, where `container` is the node's port. */
  readonly host?: number;
  /** Port at the container's own addresses, 1 … 65535. */
  readonly container?: number;
  readonly name?: string;
  /** Raw VIP label values, such as `/app:80` or `10.1.2.3:80`. Sorted and unique. */
  readonly vips: readonly string[];
  /** Absent if no load balancing label is set. */
  readonly balance?: PortBalance;
}

/**
 * Returns true if other networks can use the port's virtual IPs even though the task is on an isolated overlay. A port
 * that is mapped to a host port is always shared: it is open to all networks, and other nodes use that host port as
 * the backend.
 */
export function isSharedPort({ protocol, vips, host, balance }: TaskPort): boolean {
  return protocol !== "sctp" && vips.length > 0 && (host !== undefined || balance?.shared === "true");
}

/** Builds a port with canonical field order, so that gossip need not retain an encoded copy of the task. */
export function buildTaskPort(
  fields: Pick<TaskPort, "protocol" | "vips"> & { readonly [K in keyof TaskPort]: TaskPort[K] | undefined },
): TaskPort {
  const { protocol, host, container, name, vips, balance } = fields;
  return {
    protocol,
    ...(host !== undefined && { host }),
    ...(container !== undefined && { container }),
    ...(name !== undefined && { name }),
    vips,
    ...(balance !== undefined && { balance }),
  };
}

/** An unmerged port from discovery information, used for SRV records. */
export interface DiscoveryPort {
  readonly protocol: Protocol;
  /** A port from 1 to 65535. It applies to the node's addresses if `scope` is `host`, or else to the container's. */
  readonly number: number;
  readonly scope: "host" | "container";
  readonly name?: string;
  /** The container network from the `network-name` label. */
  readonly network?: string;
}

export interface Discovery {
  /** Overrides the task name in DNS. */
  readonly name?: string;
  readonly visibility: Visibility;
  /** In the framework's order. A port without a protocol appears twice, as TCP and UDP. */
  readonly ports: readonly DiscoveryPort[];
}

export interface Framework {
  /** Unique in the cluster. Non-Mesos sources generate per-node IDs with `localFrameworkId`. */
  readonly id: string;
  /** The name used in DNS. Not necessarily unique. */
  readonly name: string;
}

export interface TaskAgent {
  /** Mesos agent id, or the node's name for sources without Mesos. */
  readonly id: string;
  /** Canonical node addresses in order of preference. Empty if the hostname does not resolve. */
  readonly addresses: readonly string[];
}

/**
 * The task data needed for DNS and load balancing. Addresses are canonical strings, so equal tasks have equal JSON. See
 * limit.ts for size limits.
 */
export interface Task {
  /** Unique within its framework only. */
  readonly id: string;
  readonly framework: Framework;
  readonly name: string;
  readonly discovery?: Discovery;
  readonly agent: TaskAgent;
  readonly addresses: readonly TaskAddress[];
  readonly mode: NetworkMode;
  readonly runtime: Runtime;
  readonly ports: readonly TaskPort[];
  /** Allocated host ports (Mesos `ports` resources), in order. Used for SRV records if `discovery` is absent. */
  readonly agentPorts: readonly number[];
  /** Absent if the task has no layer 7 labels. */
  readonly l7?: L7Labels;
  /** Absent if the task has no selectable label or group, and in some saved snapshots. */
  readonly identity?: Identity;
  /** The Mesos executor whose container the task shares with the other tasks of a pod. Absent in host mode. */
  readonly executor?: string;
  /**
   * The addresses of the task or its node that only plaintext could reach, although encryption is required.
   * Set by each node's view (facts/task-paths.ts), and never published.
   */
  readonly unprotected?: readonly string[];
  readonly state: TaskState;
  readonly health: Health;
  readonly observer: Observer;
  /**
   * When this state began on the task's host, as Unix time in microseconds; 0 before the first status. The latest
   * report wins, regardless of owner. Absent if the source has no timestamps. A `terminal` task with this field is an
   * end marker and is hidden from the view.
   */
  readonly at?: number;
}

/** A task in the inventory: the part of a workload from which its task names, virtual IPs and routes follow. */
export interface RegisteredTask extends Flagged {
  /** The result of {@link keyOfTask}. */
  readonly key: string;
  /** The ID of the reporting node, which is the task's own node if the observer is `node`. */
  readonly owner: string;
  /** Increases with each report by the owner. */
  readonly version: number;
  /** When the owner observed this state, as Unix time in milliseconds. */
  readonly observedAt: number;
  readonly body: Task;
  /** The ID of the task's workload. */
  readonly workload: string;
  /** The workload's runtime, group and service. */
  readonly runtime: string;
  readonly group: string;
  readonly service: string;
  /** True for the first task of a workload. Podman's aliases and Nomad's services are further tasks. */
  readonly namesService: boolean;
  /** The claims for which the task must get no traffic, by `keyOfClaim`. Undefined if there are none. */
  readonly refusals: ReadonlyMap<string, Refusal> | undefined;
}

/** With `joinsMesos`, all Mesos tasks count as one owner. */
export function claimantOf({ runtime, group, service, body }: RegisteredTask, joinsMesos = false): Claimant {
  const framework = body.framework.name;
  const team = runtime === POOL_SOURCE ? "pools" : joinsMesos && runtime === "mesos" ? "mesos" : undefined;
  return team === undefined ? { group, service, framework } : { group, service, framework, team };
}

/** Identifies a task. Task IDs are unique only within a framework. */
export interface TaskRef {
  readonly frameworkId: string;
  readonly taskId: string;
}

export function taskRef(task: Task): TaskRef {
  return { frameworkId: task.framework.id, taskId: task.id };
}

/** Returns the key of a task: the framework ID and task ID, percent-encoded (RFC 3986) and joined by `/`. */
export function taskKey({ frameworkId, taskId }: TaskRef): string {
  if (frameworkId !== lastFramework.id)
    lastFramework = { id: frameworkId, prefix: `${encodeURIComponent(frameworkId)}/` };
  return lastFramework.prefix + (UNRESERVED.test(taskId) ? taskId : encodeURIComponent(taskId));
}

/** Keys are computed several times per update, and encoding dominates their cost. */
let lastFramework = { id: "", prefix: "/" };
const UNRESERVED = /^[-.\w]*$/;

export function keyOfTask(task: Task): string {
  return taskKey(taskRef(task));
}

/** Returns the name used by DNS and Mesos-DNS. Ignores an empty discovery name. */
export function discoveryName(task: Task): string {
  return task.discovery?.name || task.name;
}

/** Returns `task` with the identity of another report of it. Returns the same object if that adds nothing. */
export function copyIdentity(source: Task, task: Task): Task {
  const { identity = task.identity, executor = task.executor } = source;
  if (identity === task.identity && executor === task.executor) return task;
  return { ...task, ...(identity && { identity }), ...(executor && { executor }) };
}

/** The framework ID of a local source is `SOURCE.NODE.NAME`. */
export function findSource({ framework, agent }: Task): string {
  const end = framework.id.indexOf(".");
  return end > 0 && framework.id.startsWith(`.${agent.id}.`, end) ? framework.id.slice(0, end) : "mesos";
}

/** The task source under which a node publishes its layer 7 pools. */
export const POOL_SOURCE = "balancer";

/** Returns true if the task stands for a layer 7 pool. Tasks can choose a framework name, but not this ID prefix. */
export function isPoolTask({ framework }: Task): boolean {
  return framework.id.startsWith(`${POOL_SOURCE}.`);
}

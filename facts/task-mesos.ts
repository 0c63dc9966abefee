import { LIMIT } from "./limit.ts";
import { buildTaskPort, type NetworkMode, type Observer, type Runtime, type Task, type TaskAgent } from "./task.ts";
import { hostModePorts, mergePorts } from "./task-mesos-ports.ts";
import { type MesosTask, mesosTaskHealth } from "./task-mesos-read.ts";

/** The context needed to derive a task. */
export interface TaskContext {
  /** Name of the task's framework. */
  readonly frameworkName: string;
  readonly agent: TaskAgent;
  readonly observer: Observer;
}

/**
 * Derives the published task with the DC/OS listener's merge order: port mappings, VIP labels, then discovery
 * information. DC/OS reacts only to state changes; this pure function also reflects new addresses and ports.
 */
export function deriveTask(task: MesosTask, { frameworkName, agent, observer }: TaskContext): Task {
  const mode = taskNetworkMode(task, agent);
  const mapped = task.mappings ?? task.status.mappings;
  const merged = mergePorts(mergePorts(mapped, task.labelled), task.published);
  return {
    id: task.id,
    framework: { id: task.frameworkId, name: frameworkName },
    name: task.name,
    ...(task.discovery !== undefined && { discovery: task.discovery }),
    agent,
    addresses: task.status.addresses,
    mode,
    runtime: RUNTIMES[task.container ?? ""] ?? "other",
    ports: (mode === "host" ? hostModePorts(merged) : merged).map(buildTaskPort),
    agentPorts: task.agentPorts,
    ...(task.l7 !== undefined && { l7: task.l7 }),
    ...(task.identity !== undefined && { identity: task.identity }),
    ...(task.executor !== undefined && mode !== "host" && { executor: task.executor.slice(0, LIMIT.text) }),
    state: task.state,
    health: mesosTaskHealth(task),
    observer,
    at: statusTimestamp(task),
  };
}

/** Returns the time at which the task's latest state began, as Unix time in microseconds. */
export function statusTimestamp({ status }: MesosTask): number {
  return Math.round(status.timestamp * 1e6);
}

const RUNTIMES: Readonly<Record<string, Runtime>> = { MESOS: "mesos", DOCKER: "docker" };

/**
 * Returns the task's network mode. A task that has only node addresses is in host mode, regardless of its definition.
 * Otherwise, the container definition determines the mode. Pod tasks share the executor's container, so their mode
 * comes from the network in the task status.
 */
function taskNetworkMode({ attachment, status }: MesosTask, agent: TaskAgent): NetworkMode {
  const { addresses } = status;
  if (addresses.length > 0 && addresses.every(({ address }) => agent.addresses.includes(address))) return "host";
  if (attachment !== undefined && attachment !== "host") return attachment;
  return addresses.some(({ network }) => network !== undefined) ? "container" : "host";
}

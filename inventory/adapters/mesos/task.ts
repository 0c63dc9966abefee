import type { ShapeError } from "../../../lib/formats/shape.ts";
import { LIMIT } from "../../limit.ts";
import {
  buildTaskPort,
  type DiscoveryPort,
  type NetworkMode,
  type Observer,
  type Runtime,
  type Task,
  type TaskAgent,
} from "../../task.ts";
import { hostModePorts, type MesosPort, mergePorts, resolveScopes } from "./task-ports.ts";
import { type MesosTask, mesosTaskHealth, UCR_BRIDGE } from "./task-read.ts";
import { applyVipLabels } from "./task-vips.ts";

/** The context needed to derive a task. */
export interface TaskContext {
  /** Name of the task's framework. */
  readonly frameworkName: string;
  readonly agent: TaskAgent;
  readonly observer: Observer;
  /** Called for each virtual IP label of the task that has no effect. */
  readonly onLabelProblem: (error: ShapeError) => void;
}

/**
 * Derives the published task with the DC/OS listener's merge order: port mappings, VIP labels, then discovery
 * information. DC/OS reacts only to state changes; this pure function also reflects new addresses and ports.
 */
export function deriveTask(task: MesosTask, { frameworkName, agent, observer, onLabelProblem }: TaskContext): Task {
  const reported = task.status.addresses;
  const own = reported.filter(({ address }) => !agent.addresses.includes(address));
  const mode = taskNetworkMode(task, reported.length > 0 && own.length === 0);
  const mapped = task.mappings ?? task.status.mappings;
  const published = resolveScopes(task.published, mapped, task.name);
  const named = published.map((port) => ({ name: "default", ...port }));
  const merged = mergePorts(mergePorts(mapped, task.labelled), named);
  const ports = mode === "host" ? hostModePorts(merged) : merged;
  return {
    id: task.id,
    framework: { id: task.frameworkId, name: frameworkName },
    name: task.name,
    ...(task.discovery !== undefined && {
      discovery: { ...task.discovery, ports: published.flatMap(toDiscoveryPort) },
    }),
    agent,
    addresses: mode === "host" ? reported : own,
    mode,
    runtime: RUNTIMES[task.container ?? ""] ?? "other",
    ports: (task.vipLabels ? applyVipLabels(ports, task.vipLabels, onLabelProblem) : ports).map(buildTaskPort),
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

function toDiscoveryPort({ protocol, host, container, name, network }: MesosPort): DiscoveryPort[] {
  const number = host ?? container;
  if (number === undefined) return [];
  const scope = host === undefined ? "container" : "host";
  return [{ protocol, number, scope, ...(name !== undefined && { name }), ...(network !== undefined && { network }) }];
}

/** Returns the time at which the task's latest state began, as Unix time in microseconds. */
export function statusTimestamp({ status }: MesosTask): number {
  return Math.round(status.timestamp * 1e6);
}

const RUNTIMES: Readonly<Record<string, Runtime>> = { MESOS: "mesos", DOCKER: "docker" };

/**
 * Returns the mode in the task's definition. A pod's networks are defined by its executor, which a master's events do
 * not describe, so their names come from the task's status.
 */
function taskNetworkMode({ attachment, executor, container, status }: MesosTask, isAtNode: boolean): NetworkMode {
  // Mesos never learns the address of a custom executor in a Docker container, so only its host ports can be used.
  if (isAtNode && container === "DOCKER" && executor !== undefined) return "host";
  if (attachment !== undefined && attachment !== "host") return attachment;
  const networks = isAtNode ? [] : status.addresses.flatMap(({ network }) => network ?? []);
  if (networks.includes(UCR_BRIDGE)) return "bridge";
  return networks.length > 0 ? "container" : "host";
}

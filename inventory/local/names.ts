import { readComposeTaskName } from "../adapters/mesos/task-ports.ts";
import { findAllocationId, shortenAllocationId } from "../adapters/nomad/ids.ts";
import { findPodmanIdOfTask } from "../adapters/podman/ids.ts";
import { CNI_PREFIX, type ContainerReport } from "../container.ts";
import { COMPOSE_PROJECT, COMPOSE_SERVICE, isSelectableWord } from "../identity.ts";
import type { WorkloadIdentity } from "../record.ts";
import { shareNames } from "../record-shape.ts";
import { discoveryName, findSource, type Task } from "../task.ts";
import { shortenId } from "../workload.ts";

/** Returns the ID that a Docker or Podman task's container has in its own report, or the ID of a Nomad allocation. */
export function findContainerId(task: Task): string | undefined {
  const { id, framework } = task;
  if (framework.id.startsWith("docker.") && shortenId(id) !== id) return shortenId(id);
  const allocationId = findAllocationId(task);
  if (allocationId !== undefined) return allocationId;
  const podmanId = findPodmanIdOfTask(task);
  return podmanId === undefined ? undefined : CNI_PREFIX + podmanId;
}

/** Names the workload whose first task this is. */
export function nameTask(task: Task, container: ContainerReport | undefined): WorkloadIdentity {
  const [framework, name, containerId] = [task.framework.name, discoveryName(task), findContainerId(task)];
  if (containerId === undefined) {
    const runtime = findSource(task);
    const compose = runtime === "mesos" ? readComposeTaskName(task) : undefined;
    return shareNames({ runtime, group: compose?.project ?? framework, service: compose?.service ?? name });
  }
  if (findAllocationId(task) !== undefined) {
    const instance = shortenAllocationId(containerId);
    return { runtime: findSource(task), group: framework, service: name, instance, runtimeId: containerId };
  }
  const labels = task.identity?.labels ?? {};
  const isPodman = containerId.startsWith(CNI_PREFIX);
  const runtimeId = isPodman ? containerId.slice(CNI_PREFIX.length) : task.id;
  return {
    runtime: isPodman ? "podman" : "docker",
    // Copies of a project have the same labels, so no label can change its group.
    group: labels[COMPOSE_PROJECT] || framework,
    service: hasTaskLabel(task) ? name : labels[COMPOSE_SERVICE] || name,
    instance: container?.name ?? (hasTaskLabel(task) ? shortenId(runtimeId) : name),
    runtimeId,
  };
}

/** A label value that policies cannot select is not in the identity, but no container has such a name either. */
function hasTaskLabel({ identity, name }: Task): boolean {
  return Boolean(identity?.labels?.["dcos.task"]) || !isSelectableWord(name);
}

export function nameContainer(container: ContainerReport): WorkloadIdentity {
  const { id, name, runtime: reported, identity } = container;
  const isCni = id.startsWith(CNI_PREFIX);
  const labels = identity?.labels ?? {};
  const framework = isCni ? (reported ?? "cni") : labels["dcos.framework"] || "docker";
  const runtime = reported === "nerdctl" ? "containerd" : (reported ?? (isCni ? "cni" : "docker"));
  // Selectors match a one-off or excluded container as they would match its task.
  const selector =
    identity?.isOneOff || identity?.isUnprepared
      ? { framework: labels["dcos.framework"] || framework, name: labels["dcos.task"] || name }
      : { framework, name };
  return {
    runtime,
    group: labels[COMPOSE_PROJECT] || labels["dcos.framework"] || container.group || runtime,
    service: labels["dcos.task"] || container.service || labels[COMPOSE_SERVICE] || name,
    instance: name,
    runtimeId: isCni ? id.slice(CNI_PREFIX.length) : id,
    // Docker reports the container before and after Mesos does, under a name that the task's policies do not select.
    ...(reported !== "mesos" && { selector }),
  };
}

/** What is known about a container that only its lease reveals. */
export interface LeaseOwner {
  readonly framework: string;
  readonly name: string;
  /** Absent if they equal `framework` and `name`. */
  readonly group?: string | undefined;
  readonly service?: string | undefined;
  /** Absent if `framework` implies it. */
  readonly runtime?: string | undefined;
}

export function nameLease(id: string, owner: LeaseOwner): WorkloadIdentity {
  const { framework, name, group = framework, service = name } = owner;
  const { runtime = framework === "cni" || framework === "docker" ? framework : "mesos" } = owner;
  return { runtime, group, service, instance: shortenId(id), runtimeId: id, selector: { framework, name } };
}

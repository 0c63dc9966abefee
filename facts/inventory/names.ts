import { readComposeTaskName } from "../../inventory/adapters/mesos/task-ports.ts";
import { findAllocationId, shortenAllocationId } from "../../inventory/adapters/nomad/ids.ts";
import { findPodmanIdOfTask } from "../../inventory/adapters/podman/ids.ts";
import type { ContainerReport } from "../../inventory/container.ts";
import { COMPOSE_PROJECT, COMPOSE_SERVICE, type Identity, isSelectableWord } from "../../inventory/identity.ts";
import { discoveryName, findSource, type RegisteredTask, type Task } from "../../inventory/task.ts";
import { type LegacyIdentity, shortenId, type WorkloadNames } from "../../inventory/workload.ts";
import type { AttachmentBody } from "../kinds/attachment.ts";

// Facts have no fields for a runtime, group or service. These functions derive them.

export type Names = Omit<WorkloadNames, "id" | "tasks" | "container">;

/** Begins the ID of a container that a CNI plugin has recorded. */
const CNI_PREFIX = "cni.";

/** Returns the ID that a Docker or Podman task's container has in its own report, or the ID of a Nomad allocation. */
export function findContainerId(task: Task): string | undefined {
  const { id, framework } = task;
  if (framework.id.startsWith("docker.") && shortenId(id) !== id) return shortenId(id);
  const allocationId = findAllocationId(task);
  if (allocationId !== undefined) return allocationId;
  const podmanId = findPodmanIdOfTask(task);
  return podmanId === undefined ? undefined : CNI_PREFIX + podmanId;
}

/** Returns the identity of the workload whose first task this is. */
export function identifyTask(task: Task): Pick<Names, "runtime" | "group" | "service"> {
  const [framework, name] = [task.framework.name, discoveryName(task)];
  const containerId = findAllocationId(task) === undefined ? findContainerId(task) : undefined;
  if (containerId === undefined) {
    const runtime = findSource(task);
    const compose = runtime === "mesos" ? readComposeTaskName(task) : undefined;
    return { runtime, group: compose?.project ?? framework, service: compose?.service ?? name };
  }
  const labels = task.identity?.labels ?? {};
  return {
    runtime: containerId.startsWith(CNI_PREFIX) ? "podman" : "docker",
    // Copies of a project have the same labels, so no label can change its group.
    group: labels[COMPOSE_PROJECT] || framework,
    service: hasTaskLabel(task) ? name : labels[COMPOSE_SERVICE] || name,
  };
}

export function nameTask(registered: RegisteredTask, container: ContainerReport | undefined): Names {
  const { runtime, group, service, body: task } = registered;
  const name = discoveryName(task);
  const legacy: LegacyIdentity = { kind: "task", id: task.id, framework: task.framework.name, name };
  const allocationId = findAllocationId(task);
  if (allocationId !== undefined)
    return { runtime, group, service, instance: shortenAllocationId(allocationId), runtimeId: allocationId, legacy };
  const containerId = findContainerId(task);
  if (containerId === undefined) return { runtime, group, service, instance: task.id, runtimeId: task.id, legacy };
  const runtimeId = runtime === "podman" ? containerId.slice(CNI_PREFIX.length) : task.id;
  const instance = container?.name ?? (hasTaskLabel(task) ? shortenId(runtimeId) : name);
  return { runtime, group, service, instance, runtimeId, legacy };
}

/** A label value that policies cannot select is not in the identity, but no container has such a name either. */
function hasTaskLabel({ identity, name }: Task): boolean {
  return Boolean(identity?.labels?.["dcos.task"]) || !isSelectableWord(name);
}

export function nameContainer(container: ContainerReport): Names {
  const { id, name, runtime: reported, identity } = container;
  const isCni = id.startsWith(CNI_PREFIX);
  const labels: Identity["labels"] = identity?.labels ?? {};
  const framework = isCni ? (reported ?? "cni") : labels["dcos.framework"] || "docker";
  const runtime = reported === "nerdctl" ? "containerd" : (reported ?? (isCni ? "cni" : "docker"));
  return {
    runtime,
    group: labels[COMPOSE_PROJECT] || labels["dcos.framework"] || container.group || runtime,
    service: labels["dcos.task"] || container.service || labels[COMPOSE_SERVICE] || name,
    instance: name,
    runtimeId: isCni ? id.slice(CNI_PREFIX.length) : id,
    // Docker reports the container before and after Mesos does, under a name that the task's policies do not select.
    legacy: reported === "mesos" ? undefined : { kind: "container", id, framework, name },
  };
}

export function nameAttachment(attachment: AttachmentBody): Names {
  const { id, framework, name, group = framework, service = name } = attachment;
  const { runtime = framework === "cni" || framework === "docker" ? framework : "mesos" } = attachment;
  const legacy: LegacyIdentity = { kind: "attachment", id, framework, name };
  return { runtime, group, service, instance: shortenId(id), runtimeId: id, legacy };
}

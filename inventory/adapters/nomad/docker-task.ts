import { NetError } from "../../../lib/error.ts";
import type { Task } from "../../task.ts";
import { taskShape } from "../../task-shape.ts";
import { shortenId } from "../../workload.ts";
import { type ContainerInspection, containerName } from "../docker/container.ts";
import { formatTaskId } from "./ids.ts";
import { withPorts } from "./tasks.ts";

/** The Nomad allocations on this node. */
export interface LocalAllocations {
  /** Returns the allocation's own task. */
  find(allocationId: string): Task | undefined;
  /** Calls `listener` whenever the results of `find` may have changed. Returns an unsubscribe function. */
  subscribe(listener: () => void): () => void;
}

/**
 * Returns the allocation ID if the container uses the network of Nomad's pause container. Docker knows no address for
 * such a container, because Nomad attaches the pause container with CNI.
 */
export function findSharedAllocation({ Config, HostConfig, sharesNetwork }: ContainerInspection): string | undefined {
  const mode = HostConfig.NetworkMode ?? "";
  // The mode remains `container:ID` if the pause container no longer exists.
  const usesPauseContainer = sharesNetwork ? mode === "none" : mode.startsWith("container:");
  return usesPauseContainer ? Config.Labels?.["com.hashicorp.nomad.alloc_id"] : undefined;
}

/**
 * Makes the task of a labeled container part of its allocation, whose addresses and policy identity it gets. `own` is
 * the allocation's own task. Throws a NetError if that task is unknown.
 */
export function joinAllocation(task: Task, container: ContainerInspection, own: Task | undefined): Task {
  if (own === undefined) {
    throw new NetError("unavailable", {
      tried: `use the labels of container ${containerName(container)}`,
      reason: "the address of its Nomad allocation is unknown",
      remedy: "set nomad_address for Nomad's bridge mode, or replace an allocation that was attached without a record",
    });
  }
  const labels = container.Config.Labels ?? {};
  const joined: Task = {
    ...own,
    id: formatTaskId(own.id, "docker", shortenId(task.id)),
    framework: { id: own.framework.id, name: labels["dcos.framework"] || own.framework.name },
    name: labels["dcos.task"] || own.name,
    ...(task.l7 && { l7: task.l7 }),
    state: own.state === "killing" ? "killing" : task.state,
    health: task.health,
  };
  return taskShape(withPorts(joined, task.ports, own), "");
}

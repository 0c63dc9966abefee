import type { Snapshot } from "../../facts/view.ts";
import type { Task } from "../../inventory/task.ts";
import { dcosNodeId } from "../allocation/dcos-id.ts";
import { listOverlayAssignments } from "../allocation/overlay-entries.ts";

/** Describes which tasks on unmigrated hosts this node can reach. */
export interface Reachability {
  /** Addresses of the hosts that have failed. */
  readonly silentHosts: ReadonlySet<string>;
  /** Names of the overlays. Empty while this node has no assignment. */
  readonly overlays: ReadonlySet<string>;
  /** IDs of the hosts that have overlay routes to and from this node. */
  readonly routedNodes: ReadonlySet<string>;
}

/** If the publishers are off, `earlyHosts` has the IDs of the only unmigrated hosts that have routes to this node. */
export function assessReachability(
  { assignments }: Pick<Snapshot, "assignments">,
  self: string,
  silentHosts: readonly string[],
  earlyHosts: Pick<ReadonlySet<string>, "has"> | undefined,
): Reachability {
  const routed = [...assignments].flatMap(([id, { body }]) =>
    body.vtep === undefined || earlyHosts?.has(id) === false ? [] : id,
  );
  return {
    silentHosts: new Set(silentHosts),
    overlays: new Set(listOverlayAssignments(assignments.get(self)?.body).map(({ name }) => name)),
    routedNodes: new Set(routed),
  };
}

/** Returns true if a task on an unmigrated host cannot reply to this node. */
export function isCutOff({ silentHosts, overlays, routedNodes }: Reachability, task: Task): boolean {
  const hosts = task.agent.addresses;
  if (hosts.some((host) => silentHosts.has(host))) return true;
  const needsOverlay = task.mode === "container" && task.addresses.some(({ network = "" }) => overlays.has(network));
  return needsOverlay && !hosts.some((host) => routedNodes.has(dcosNodeId(host)));
}

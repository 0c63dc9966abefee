import { memoByObject } from "../../agent/http/page.ts";
import type { NodeFact } from "../../facts/fact.ts";
import type { Snapshot } from "../../facts/view.ts";
import type { RegisteredTask } from "../../inventory/task.ts";

/** Maps node IDs, Mesos agent IDs and addresses to node IDs. */
const nodesByKey = memoByObject((nodes: Snapshot["nodes"]): ReadonlyMap<string, string> => {
  const nodeIds = new Map<string, string>();
  for (const [id, { fact }] of nodes) for (const nodeKey of nodeKeys(id, fact)) nodeIds.set(nodeKey, id);
  return nodeIds;
});

/** Returns all identifiers by which a task may refer to the node. */
export function nodeKeys(id: string, fact: NodeFact | undefined): readonly string[] {
  return fact === undefined ? [id] : [id, ...fact.body.speaks.agents, ...fact.body.addresses];
}

/** Returns the ID of the task's node, or the Mesos agent ID if no node matches. */
export function findTaskNode({ owner, body: { agent, observer } }: RegisteredTask, nodes: Snapshot["nodes"]): string {
  if (observer === "node") return owner;
  const nodeIds = nodesByKey(nodes);
  return [agent.id, ...agent.addresses].flatMap((nodeKey) => nodeIds.get(nodeKey) ?? [])[0] ?? agent.id;
}

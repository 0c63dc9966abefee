import type { NodeFact } from "../../facts/fact.ts";
import type { Snapshot } from "../../facts/view.ts";

/**
 * Returns the live node that watches the unmigrated hosts for the whole cluster: the migrated master with the lowest
 * ID, or else the migrated agent with the lowest ID.
 */
export function findCoordinator(
  { nodes }: Pick<Snapshot, "nodes">,
  isAlive: (id: string) => boolean,
): NodeFact | undefined {
  const rank = ({ key, body }: NodeFact): string => `${body.role === "master" ? 0 : 1}${key}`;
  let first: NodeFact | undefined;
  for (const { fact } of nodes.values()) {
    if (fact.body.dcos !== undefined && isAlive(fact.key) && (first === undefined || rank(fact) < rank(first)))
      first = fact;
  }
  return first;
}

/**
 * Returns true if node `self` must subscribe to the Mesos master, because no migrated master is running. A node that
 * is subscribed continues until its successor has published all tasks, so that no task disappears in between.
 */
export function needsStandby(
  view: Pick<Snapshot, "nodes">,
  member: { readonly id: string; isAlive(id: string): boolean },
  isSubscribed: boolean,
): boolean {
  const coordinator = findCoordinator(view, (id) => member.isAlive(id));
  const hasSuccessor = view.nodes.values().some(({ fact: { key, body } }) => {
    const outranks = body.role === "master" || key === coordinator?.key;
    return outranks && key !== member.id && member.isAlive(key) && body.authority.masterSince !== undefined;
  });
  return !hasSuccessor && (isSubscribed || coordinator?.key === member.id);
}

import { POLICY_SERVICE_FEATURE } from "../../cluster/definition/kinds/policy.ts";
import { olderReleaseError } from "../../cluster/definition/support.ts";
import type { Snapshot } from "../../facts/view.ts";
import type { Policy } from "../model.ts";
import { usesServiceKey } from "../service-selector.ts";

type Nodes = Pick<Snapshot, "nodes">;

/** Lists the names of the nodes, reachable or not, that cannot read the selector key `service`. */
export function listNodesWithoutServiceKey({ nodes }: Nodes): string[] {
  const bodies = [...nodes.values()].map(({ fact }) => fact.body);
  return bodies.flatMap(({ name, features }) => (features?.includes(POLICY_SERVICE_FEATURE) ? [] : name));
}

/** Throws a NetError `unsupported` if a node would ignore one of the policies, and so leave its containers open. */
export function requireServiceSupport(snapshot: Nodes, policies: readonly Policy[]): void {
  const policy = policies.find(usesServiceKey);
  const names = listNodesWithoutServiceKey(snapshot);
  if (policy === undefined || names.length === 0) return;
  const remedy = 'upgrade or remove the nodes first, or select by "framework", "name" or "labels"';
  throw olderReleaseError(names, `use the selector key "service" in policy ${policy.name}`, remedy);
}

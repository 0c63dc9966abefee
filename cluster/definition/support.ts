import type { NodeBody } from "../../facts/fact.ts";
import type { NodeView } from "../../facts/view.ts";
import { NetError } from "../../lib/error.ts";
import { formatList } from "../../lib/log.ts";

/** A node lists this feature in its node fact if it stores and replicates the cluster definition. */
export const DEFINITION_FEATURE = "definition";

interface NodeList {
  readonly nodes: { values(): Iterable<NodeView> };
}

export function supportsDefinition({ features }: NodeBody): boolean {
  return features?.includes(DEFINITION_FEATURE) === true;
}

/** Throws a NetError `unsupported` if any of the nodes, reachable or not, runs an older release. */
export function requireSupport(view: NodeList, tried: string): void {
  const names = [...view.nodes.values()].flatMap(({ fact: { body } }) => (supportsDefinition(body) ? [] : body.name));
  if (names.length > 0) throw olderReleaseError(names, tried, "upgrade or remove the nodes first");
}

export function olderReleaseError(names: readonly string[], tried: string, remedy: string): NetError {
  const said = `these nodes run an older release: ${formatList(names.toSorted())}`;
  return new NetError("unsupported", { tried, said, remedy });
}

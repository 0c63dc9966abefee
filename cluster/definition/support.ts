import type { NodeBody } from "../../facts/fact.ts";
import type { NodeView } from "../../facts/view.ts";
import { NetError } from "../../lib/error.ts";

/** A node lists this feature in its node fact if it stores and replicates the cluster definition. */
export const DEFINITION_FEATURE = "definition";
const MAX_NAMES_SHOWN = 10;

interface NodeList {
  readonly nodes: { values(): Iterable<NodeView> };
}

export function supportsDefinition({ features }: NodeBody): boolean {
  return features?.includes(DEFINITION_FEATURE) === true;
}

/** Returns the known nodes, reachable or not, whose release does not support the cluster definition. */
export function olderNodes(view: NodeList): { readonly id: string; readonly name: string }[] {
  return [...view.nodes.values()].flatMap(({ fact: { key, body } }) =>
    supportsDefinition(body) ? [] : { id: key, name: body.name },
  );
}

/** Throws a NetError `unsupported` that names the nodes with an older release, if there are any. */
export function requireSupport(view: NodeList, tried: string): void {
  const names = olderNodes(view).map(({ name }) => name);
  if (names.length === 0) return;
  const rest = names.length > MAX_NAMES_SHOWN ? ` and ${names.length - MAX_NAMES_SHOWN} more` : "";
  const reason = `these nodes run an older release: ${names.sort().slice(0, MAX_NAMES_SHOWN).join(", ")}${rest}`;
  throw new NetError("unsupported", { tried, said: reason, remedy: "upgrade or remove the nodes first" });
}

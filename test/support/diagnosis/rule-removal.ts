import type { Hop } from "../../../diagnosis/trace/hop.ts";

/** Returns the command that deletes another program's rule that a capture names. Run it on the explanation's node. */
export function buildRuleRemoval({ explanation, evidence }: Pick<Hop, "explanation" | "evidence">): string | undefined {
  const { rule, container, node } = explanation ?? {};
  if (rule?.handle === undefined || rule.isOwn) return undefined;
  const namespaces = evidence?.nodes.find((each) => each.node === node)?.namespaces ?? [];
  const netns = container && namespaces.find((each) => each.container?.name === container)?.container?.netns;
  return `${netns ? `nsenter --net=${netns} ` : ""}nft delete rule ${rule.family} ${rule.table} ${rule.chain} handle ${rule.handle}`;
}

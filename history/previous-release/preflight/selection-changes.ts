import { formatPath } from "../../../policy/fields.ts";
import type { Policy, Selectable } from "../../../policy/model.ts";
import { listPeerSelectors } from "../../../policy/peer-selectors.ts";
import { matchesPeer, RANK, rankSelector, selects } from "../../../policy/selector.ts";
import { findVariants } from "../../../policy/variants.ts";

export interface SelectionChange<Subject extends Selectable> {
  readonly policy: string;
  /** The selector's place in the document: `tasks`, or a peer such as `ingress[0].from[1]`. */
  readonly path: string;
  readonly subject: Subject;
  readonly matchedBefore: boolean;
  /** A `fallback` matches, but its rules yield to other policies. */
  readonly now: "matches" | "fallback" | "none";
}

/**
 * Lists the selectors that treat a container differently than release 0.5.0 did. That release knew one name for each
 * container, and did not distinguish the labels of its image.
 */
export function listSelectionChanges<Subject extends Selectable>(
  policies: readonly Policy[],
  subjects: readonly Subject[],
): SelectionChange<Subject>[] {
  return subjects.flatMap((subject) => {
    const before = findVariants(subject)?.merged;
    if (before === undefined) return [];
    return policies.flatMap((policy) => {
      const rank = rankSelector(policy.tasks, subject);
      const own = rank === undefined ? "none" : rank === RANK.firm ? "matches" : "fallback";
      const peers = listPeerSelectors(policy).map(
        ({ path, selector }) =>
          [formatPath(path), selector, matchesPeer(selector, subject) ? "matches" : "none"] as const,
      );
      return [["tasks", policy.tasks, own] as const, ...peers].flatMap(([path, selector, now]) => {
        const matchedBefore = selects(selector, before);
        return now === (matchedBefore ? "matches" : "none")
          ? []
          : { policy: policy.name, path, subject, matchedBefore, now };
      });
    });
  });
}

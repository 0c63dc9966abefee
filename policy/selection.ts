import { memoWeak } from "../lib/collections/memo.ts";
import { formatPath } from "./fields.ts";
import type { Direction, Policy, Selectable } from "./model.ts";
import { listPeerSelectors } from "./peer-selectors.ts";
import { matchesPeer, RANK, type Rank, rankSelector, selects } from "./selector.ts";
import { findVariants } from "./variants.ts";

/** A policy that selects a workload. Equal selections are the same object, so that lists of them can be memoized. */
export interface Selection {
  readonly policy: Policy;
  readonly rank: Rank;
}

const selectionsOf = memoWeak((_: Policy) => new Map<Rank, Selection>());

/** Returns undefined unless the policy's `tasks` select the workload. */
export function findSelection(policy: Policy, identity: Selectable): Selection | undefined {
  const rank = rankSelector(policy.tasks, identity);
  return rank === undefined ? undefined : selectionsOf(policy).getOrInsert(rank, { policy, rank });
}

/** Returns the selections of one workload that decide in a direction. All have the same mode and rank. */
export function narrowToDeciding(selections: readonly Selection[], direction: Direction): Selection[] {
  const affecting = selections.filter(({ policy }) => policy[direction] !== undefined);
  // Rules only add up. Beside an enforced policy, an audit policy or a fallback could therefore only open more.
  const enforced = affecting.filter(({ policy }) => policy.mode === "enforce");
  const candidates = enforced.length > 0 ? enforced : affecting;
  const best = Math.min(...candidates.map(({ rank }) => rank));
  return candidates.filter(({ rank }) => rank === best);
}

/** Like {@link narrowToDeciding}, but returns the policies. */
export function listDeciding(selections: readonly Selection[], direction: Direction): Policy[] {
  return narrowToDeciding(selections, direction).map(({ policy }) => policy);
}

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

import { memoWeak } from "../lib/collections/memo.ts";
import type { Direction, Policy, Selectable } from "./model.ts";
import { type Rank, rankSelector } from "./selector.ts";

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

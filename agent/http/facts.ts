import { toWireForm } from "../../facts/codec.ts";
import { FACT_KINDS, type Fact, KINDS } from "../../facts/fact.ts";
import type { Snapshot } from "../../facts/view.ts";
import {
  describeObjects,
  isPartKind,
  OBJECT_KINDS,
  type ObjectFact,
  PART_KINDS,
  type PartFact,
  splitRecord,
} from "../../history/previous-release/facts.ts";
import { isReachable } from "../../inventory/reachable.ts";
import { memoWeak } from "../../lib/collections/memo.ts";
import { paginate, readPage } from "./page.ts";
import { readChoice, readQuery } from "./query.ts";
import type { ApiState } from "./state.ts";

export type ListedFact = Fact | PartFact | ObjectFact;

export interface FactPage<F = ListedFact> {
  readonly generation: number;
  readonly total: number;
  readonly facts: readonly F[];
  readonly next?: string;
}

/** The filter also accepts the kinds that describe one part of a workload. */
export const LISTED_KINDS = [...FACT_KINDS, ...OBJECT_KINDS, ...PART_KINDS];

/**
 * Indexes facts by kind and view key. A fact's own key is not unique, because two owners may use the same one.
 * Unreachable workloads are omitted.
 */
const indexByName = memoWeak((snapshot: Snapshot): ReadonlyMap<string, ListedFact> => {
  const facts = new Map<string, ListedFact>();
  for (const { kind, table } of KINDS) {
    for (const [key, entry] of snapshot[table])
      if (!("reachable" in entry)) facts.set(`${kind}/${key}`, "fact" in entry ? entry.fact : entry);
  }
  return sortByName(facts);
});
const indexParts = memoWeak(({ workloads }: Snapshot): ReadonlyMap<string, ListedFact> => {
  const parts = workloads.values().filter(isReachable).flatMap(splitRecord);
  return sortByName(parts.map((part) => [`${part.kind}/${part.key}`, part]));
});
const sortByName = <F>(facts: Iterable<[string, F]>) => new Map([...facts].sort(([a], [b]) => (a < b ? -1 : 1)));
const namesOf = memoWeak((facts: ReadonlyMap<string, ListedFact>): readonly string[] => [...facts.keys()]);

/** Returns a page of facts, sorted by kind and key. Supports the filters `kind` and `owner` (a node ID). */
export function buildFactPage(
  state: Pick<ApiState, "facts" | "pools" | "self">,
  query: URLSearchParams,
): FactPage<Omit<ListedFact, "body">> {
  const { kind: requestedKind, owner, limit, after } = readQuery(query, ["kind", "owner", "limit", "after"]);
  const kind = readChoice("kind", requestedKind, LISTED_KINDS);
  const snapshot = state.facts();
  const facts: ReadonlyMap<string, ListedFact> = (isPartKind(kind) ? indexParts : indexByName)(snapshot);
  const objects = new Map(isPartKind(kind) ? [] : describeObjects(snapshot.drains, state.pools(), state.self.id));
  const find = (name: string): ListedFact | undefined => {
    const fact = facts.get(name) ?? objects.get(name);
    const matches = (kind === undefined || fact?.kind === kind) && (owner === undefined || fact?.owner === owner);
    return matches ? fact : undefined;
  };
  // Sorting merges the two runs in linear time.
  const names = objects.size === 0 ? namesOf(facts) : [...namesOf(facts), ...[...objects.keys()].sort()].sort();
  const { entries, total, next } = paginate(names, find, readPage(limit, after));
  return {
    generation: snapshot.generation,
    total,
    facts: entries.map((fact) => (fact.kind === "node" ? toWireForm(fact) : fact)),
    ...(next !== undefined && { next }),
  };
}

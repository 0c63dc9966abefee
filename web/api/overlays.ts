import { listOverlayAssignments, type OverlayEntry } from "../../cluster/allocation/overlay-entries.ts";
import type { AssignmentFact } from "../../facts/fact.ts";
import type { Snapshot } from "../../facts/view.ts";
import { type Prefix, parsePrefix } from "../../lib/address.ts";
import { memoWeak } from "../../lib/collections/memo.ts";
import { compareText } from "../../lib/text/compare.ts";

/** An overlay and its per-node assignments. */
export interface Overlay {
  readonly name: string;
  readonly ranges: readonly Prefix[];
  /** The assignment of an arbitrary node. Use it to read the properties that are the same on all nodes. */
  readonly any: OverlayEntry;
  /** Each node's assignment in this overlay, with the fact that contains it. */
  readonly parts: readonly { readonly fact: AssignmentFact; readonly overlay: OverlayEntry }[];
}

export const listOverlays = memoWeak((assignments: Snapshot["assignments"]): readonly Overlay[] => {
  const parts = new Map<string, Overlay["parts"][number][]>();
  for (const fact of assignments.values())
    for (const overlay of listOverlayAssignments(fact.body)) {
      parts.getOrInsert(overlay.name, []).push({ fact, overlay });
    }
  return [...parts]
    .flatMap(([name, all]) => {
      const any = all[0]?.overlay;
      if (any === undefined) return [];
      const ranges = [any.range, any.range6].flatMap((range) => (range ? [parsePrefix(range.subnet)] : []));
      return [{ name, ranges, any, parts: all }];
    })
    .sort((a, b) => compareText(a.name, b.name));
});

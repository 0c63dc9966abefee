import { memoByObject } from "../../agent/http/page.ts";
import { listOverlayAssignments, type OverlayEntry } from "../../cluster/allocation/overlay-entries.ts";
import type { AssignmentFact } from "../../facts/fact.ts";
import type { Snapshot } from "../../facts/view.ts";
import type { RegisteredTask } from "../../inventory/task.ts";
import { contains, type Prefix, parsePrefix, tryParseIp } from "../../lib/address.ts";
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

export const listOverlays = memoByObject((assignments: Snapshot["assignments"]): readonly Overlay[] => {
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

/**
 * Returns a task's networks. If the runtime does not name an address's network, infers the overlay from the address.
 */
export function networkNames(fact: RegisteredTask, { assignments }: Pick<Snapshot, "assignments">): string[] {
  const names = new Set<string>();
  for (const { address, network } of fact.body.addresses) {
    if (network !== undefined) names.add(network);
    else for (const name of findOverlaysContaining(address, assignments)) names.add(name);
  }
  return [...names];
}

function findOverlaysContaining(address: string, assignments: Snapshot["assignments"]): string[] {
  const ip = tryParseIp(address);
  if (ip === undefined) return [];
  const found = listOverlays(assignments).filter(({ ranges }) =>
    ranges.some((range) => range.ip.family === ip.family && contains(range, ip)),
  );
  return found.map(({ name }) => name);
}

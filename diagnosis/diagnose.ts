import { type Finding, worstFirst } from "./finding.ts";
import type { Found, Row } from "./row.ts";

/** Findings of one kind that are told at most: a thousand nodes without a way are one trouble. */
const EACH_KIND = 20;

interface Match {
  readonly row: Row<object>;
  readonly found: Found;
}

/** All that is wrong by what was seen, worst first; a cause without its consequences. `sinceOf` knows when something was
 *  first found: milliseconds since 1970. */
export function diagnose(
  seen: object,
  sinceOf: (kind: string, object: string) => number,
  rows: readonly Row<object>[],
): Finding[] {
  const matches = rows.flatMap((row) =>
    Array.from(row.find(seen), (found): Match => ({ row, found })).slice(0, EACH_KIND),
  );
  return matches
    .filter((match) => !matches.some((other) => hides(other, match)))
    .map(({ row, found: { since, scope, severity = row.severity, ...found } }) => ({
      kind: row.kind,
      severity,
      ...found,
      since: new Date(since ?? sinceOf(row.kind, found.object)).toISOString(),
    }))
    .sort(worstFirst);
}

function hides({ row, found }: Match, consequence: Match): boolean {
  if (row.hides?.includes(consequence.row.kind) !== true) return false;
  return found.scope === undefined || found.scope === consequence.found.scope;
}

import { type Finding, worstFirst } from "./finding.ts";
import type { Found, Row } from "./row.ts";

/** Maximum number of findings per kind. A thousand unreachable nodes usually have a single cause. */
const EACH_KIND = 20;

interface Match {
  readonly row: Row<object>;
  readonly found: Found;
}

/**
 * Returns the findings for the observations, most severe first, omitting those caused by another finding. `sinceOf`
 * returns the time of first detection in Unix milliseconds.
 */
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

import { formatList } from "../../lib/log.ts";
import type { QueryResult } from "../agent/query-cache.ts";
import type { Coverage } from "./shape.ts";

/** A view that queries every node refreshes less often in a large cluster. */
export const PAUSE_PER_NODE_MS = 100;
const MAX_NAMES_SHOWN = 5;

export interface NodeGap {
  readonly name: string;
  readonly cause: string;
}

/** Describes the data that is missing from a query's result, with one line for each cause. */
export function toCoverage<T>({ value, error }: QueryResult<T>, listGaps: (value: T) => readonly NodeGap[]): Coverage {
  if (value === undefined) return { isPending: error === undefined, gaps: error === undefined ? [] : [error] };
  const gaps = [...Map.groupBy(listGaps(value), ({ cause }) => cause)].map(([cause, nodes]) => {
    const names = nodes.map(({ name }) => name);
    return `${formatList(names, MAX_NAMES_SHOWN)}: ${cause}`;
  });
  return { isPending: false, gaps };
}

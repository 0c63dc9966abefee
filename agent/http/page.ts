import { readNumber } from "./query.ts";

/** Pagination parameters. */
export interface PageRequest {
  /** Maximum number of entries. */
  readonly limit: number;
  /** The last key of the previous page, or "" for the first page. */
  readonly after: string;
}

export interface Page<T> {
  readonly entries: readonly T[];
  /** Number of matching entries across all pages. */
  readonly total: number;
  /** The `after` value for the next page. Undefined on the last page. */
  readonly next: string | undefined;
}

const LIMIT = { min: 1, max: 1000, fallback: 100 } as const;

/**
 * Maximum page size in JSON characters. Limiting the number of entries is not enough, because one entry can be a
 * thousand times larger than another.
 */
const MAX_PAGE_CHARACTERS = 2_000_000;

export function readPage(limit: string | undefined, after: string | undefined): PageRequest {
  return { limit: readNumber("limit", limit, LIMIT), after: after ?? "" };
}

/**
 * Returns one page of entries for the sorted `keys`. The cursor is a key rather than an offset, so concurrent changes
 * do not shift entries between pages. `find` returns undefined to filter out a key.
 */
export function paginate<T>(
  keys: readonly string[],
  find: (key: string) => T | undefined,
  { limit, after }: PageRequest,
): Page<T> {
  const entries: T[] = [];
  let total = 0;
  let size = 0;
  let last = "";
  let hasMore = false;
  for (const key of keys) {
    const entry = find(key);
    if (entry === undefined) continue;
    total += 1;
    if (key <= after || hasMore) continue;
    const length = JSON.stringify(entry).length;
    if (entries.length >= limit || (entries.length > 0 && size + length > MAX_PAGE_CHARACTERS)) {
      hasMore = true;
      continue;
    }
    entries.push(entry);
    size += length;
    last = key;
  }
  return { entries, total, next: hasMore ? last : undefined };
}

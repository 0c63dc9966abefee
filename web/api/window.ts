import { readChoice, readNumber } from "../../agent/http/query.ts";
import type { FactHead } from "../../facts/fact.ts";
import type { Snapshot } from "../../facts/view.ts";
import { compareText } from "../../lib/text/compare.ts";
import type { FactSource, Rows } from "./shape.ts";

/** The pagination and search parameters of a list. */
export interface Window {
  readonly from: number;
  readonly limit: number;
  /** Lowercase search terms. */
  readonly words: readonly string[];
  /** The sort column, with a leading `-` for descending order. */
  readonly sort: string | undefined;
}

const LIMIT = { min: 1, max: 500, fallback: 100 } as const;
const FROM = { min: 0, max: 10_000_000, fallback: 0 } as const;

/** The query parameters that every list accepts. */
export const WINDOW_KEYS = ["search", "from", "limit", "sort"] as const;

export function readWindow(params: Readonly<Partial<Record<(typeof WINDOW_KEYS)[number], string>>>): Window {
  return {
    from: readNumber("from", params.from, FROM),
    limit: readNumber("limit", params.limit, LIMIT),
    sort: params.sort,
    words: (params.search ?? "")
      .toLowerCase()
      .split(/\s+/)
      .filter((word) => word !== ""),
  };
}

/** Returns true if every word occurs in at least one of the texts. */
export function hasWords(words: readonly string[], texts: readonly string[]): boolean {
  return words.every((word) => texts.some((text) => text.toLowerCase().includes(word)));
}

/** Sorts by the requested column. Keeps the given order for ties, and if no column is requested. */
export function sortRows<T>(
  all: readonly T[],
  { sort }: Window,
  columns: Readonly<Record<string, (row: T) => string | number>>,
): readonly T[] {
  const readValue = columns[readChoice("sort", sort?.replace(/^-/, ""), Object.keys(columns)) ?? ""];
  if (readValue === undefined) return all;
  const direction = sort?.startsWith("-") ? -1 : 1;
  return all
    .map((row) => {
      const value = readValue(row);
      return typeof value === "number" ? { row, number: value, text: "" } : { row, number: 0, text: toSortKey(value) };
    })
    .sort((a, b) => direction * (a.number - b.number || compareText(a.text, b.text)))
    .map(({ row }) => row);
}

/** Pads numbers so that `a2` sorts before `a10`, and `9.0.0.2` before `9.0.0.10`. */
export function toSortKey(text: string): string {
  return text.replace(/\d+/g, (digits) => digits.padStart(6, "0"));
}

/** Returns the requested page, or the last page if the offset is past the end of the list. */
export function paginateRows<T, R>(all: readonly T[], { from, limit }: Window, toRow: (each: T) => R): Rows<R> {
  const last = Math.floor(Math.max(0, all.length - 1) / limit) * limit;
  const start = Math.min(from, last);
  return { rows: all.slice(start, start + limit).map(toRow), from: start, total: all.length };
}

/** Builds the reference to a fact that the UI shows as a value's source. */
export function toFactSource(
  fact: FactHead & Partial<Pick<FactSource, "kind">>,
  { nodes }: Pick<Snapshot, "nodes">,
): FactSource {
  // A registration is the task of a workload's fact.
  const { kind = "task", key, owner, observedAt } = fact;
  return { kind, key, owner, ownerName: nodes.get(owner)?.fact.body.name ?? owner, at: observedAt };
}

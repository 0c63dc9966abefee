import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type Measurement, ratioOf, type Sample, shareOf } from "../bench/measurement.ts";
import { limitText, verdictText } from "../bench/report.ts";

const ROOT = join(import.meta.dir, "../..");
/** The page that has every current figure, and has each once. */
export const PAGE = join(ROOT, "docs/performance.md");

const HEAD = "| what | ours | theirs | ratio | budget | |\n|---|---|---|---|---|---|\n";
/** A table of the page, behind a comment that names its benchmarks. */
const TABLE = /(<!-- measured by: ([\w -]+) -->\n)(?:\|.*\n)*/g;

/** What a file of bench-results/ has. */
export interface Results {
  readonly results: readonly Measurement[];
}

/** The page with the tables of all benchmarks that `resultsOf` has results of made anew; the others stay. A table is
 *  only written whole: one whose benchmarks were measured in part stays, too. */
export function pageWith(page: string, resultsOf: (name: string) => Results | undefined): string {
  return page.replaceAll(TABLE, (table, comment: string, names: string) => {
    const results = names.trim().split(/ +/).map(resultsOf);
    if (results.some((result) => result === undefined)) return table;
    const rows = results.flatMap((result) => result?.results ?? []).map(rowOf);
    return `${comment}${HEAD}${rows.join("")}`;
  });
}

/** Brings the figures of these benchmarks from bench-results/ into the page. */
export function writePage(names: readonly string[]): void {
  const read = (name: string): Results | undefined => {
    if (!names.includes(name)) return undefined;
    return JSON.parse(readFileSync(join(ROOT, "bench-results", `${name}.json`), "utf8"));
  };
  writeFileSync(PAGE, pageWith(readFileSync(PAGE, "utf8"), read));
}

function rowOf(measurement: Measurement): string {
  const { name, ours, theirs, unit = "ms" } = measurement;
  const cells = [
    name,
    sampleText(ours, unit),
    theirs === undefined ? "" : sampleText(theirs, unit),
    ratioOf(measurement)?.toFixed(2) ?? "",
    limitText(measurement),
    verdictText(shareOf(measurement)),
  ];
  return `| ${cells.join(" | ")} |\n`;
}

/** Three digits say all that a median of such runs knows. */
function sampleText({ median, mad }: Sample, unit: string): string {
  return `${digits(median)} ±${digits(mad)} ${unit}`;
}

function digits(value: number): string {
  if (value === 0 || Math.abs(value) >= 100) return value.toFixed(0);
  return Number(value.toPrecision(3)).toString();
}

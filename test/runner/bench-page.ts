import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { budgetUsage, type Measurement, ratioOf, type Sample } from "../bench/measurement.ts";
import { formatBudget, formatNumber, formatVerdict } from "../bench/report.ts";

const ROOT = join(import.meta.dir, "../..");
/** The page that publishes the benchmark results. */
export const PAGE = join(ROOT, "docs/reference/benchmarks.md");

const HEAD = "| Measurement | dcos-net | Baseline | Ratio | Budget | Result |\n|---|---|---|---|---|---|\n";
/** Matches a table and the preceding marker that lists its benchmarks. */
const TABLE = /(<!-- measured by: ([\w -]+) -->\n)(?:\|.*\n)*/g;

/** The contents of a file in bench-results/. */
export interface Results {
  readonly results: readonly Measurement[];
}

/** Regenerates the page's tables. A table is left unchanged unless all of its benchmarks have results. */
export function updateTables(page: string, resultsOf: (name: string) => Results | undefined): string {
  return page.replaceAll(TABLE, (table, comment: string, names: string) => {
    const results = names.trim().split(/ +/).map(resultsOf);
    if (results.some((result) => result === undefined)) return table;
    const rows = results.flatMap((result) => result?.results ?? []).map(formatRow);
    return `${comment}${HEAD}${rows.join("")}`;
  });
}

/** Updates the page with these benchmarks' results from bench-results/. */
export function writePage(names: readonly string[]): void {
  const read = (name: string): Results | undefined => {
    if (!names.includes(name)) return undefined;
    return JSON.parse(readFileSync(join(ROOT, "bench-results", `${name}.json`), "utf8"));
  };
  writeFileSync(PAGE, updateTables(readFileSync(PAGE, "utf8"), read));
}

function formatRow(measurement: Measurement): string {
  const { name, dcosNet, baseline, unit = "ms" } = measurement;
  const cells = [
    name,
    sampleText(dcosNet, unit),
    baseline === undefined ? "" : sampleText(baseline, unit),
    ratioOf(measurement)?.toFixed(2) ?? "",
    formatBudget(measurement),
    formatVerdict(budgetUsage(measurement)),
  ];
  return `| ${cells.join(" | ")} |\n`;
}

/** Rounds fractions to three significant digits, because further digits are noise. */
function sampleText({ median, mad }: Sample, unit: string): string {
  return mad === 0 ? `${digits(median)} ${unit}` : `${digits(median)} ±${digits(mad)} ${unit}`;
}

function digits(value: number): string {
  return formatNumber(Number(Math.abs(value) >= 100 ? value.toFixed(0) : value.toPrecision(3)));
}

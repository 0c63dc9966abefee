import { readFileSync } from "node:fs";
import { expect } from "chai";
import type { Measurement } from "../../../bench/measurement.ts";
import type { Results } from "../../../bench/report.ts";
import { PAGE, updateTables } from "../../../runner/bench-page.ts";

const sample = (median: number) => ({ runs: 3, median, mad: 0.0123, smallest: median });
const run = (...results: Measurement[]): Results => ({
  name: "any",
  date: "2027-01-02",
  machine: { cpus: 2, kernel: "Linux version 6.1.0-18-amd64 (gcc 12.2.0)" },
  results,
});
const PAGE_TEXT = [
  "# Page",
  "<!-- measured by: one two -->",
  "| old |",
  "|---|",
  "",
  "text",
  "<!-- measured by: other -->",
  "| stays |",
  "",
].join("\n");

describe("the benchmark results page", () => {
  const results: Record<string, Results> = {
    one: run({ name: "a call", dcosNet: sample(5.5555), baseline: sample(4), reference: "x", budget: { ratio: 1 } }),
    two: run({ name: "memory", unit: "MB", dcosNet: sample(1234.5), budget: { max: 2000 } }),
  };

  it("updates measured tables without their budgets, and preserves the others", () => {
    expect(updateTables(PAGE_TEXT, (name) => results[name]).split("\n")).to.deep.equal([
      "# Page",
      "<!-- measured by: one two -->",
      "| Measurement | dcos-net | Baseline | Ratio |",
      "|---|---|---|---|",
      "| a call | 5.56 ±0.0123 ms | 4 ±0.0123 ms | 1.39 |",
      "| memory | 1,235 ±0.0123 MB |  |  |",
      "",
      'Recorded on 2027-01-02 (2 cores, Linux 6.1): `make bench BENCH="one two"`',
      "",
      "text",
      "<!-- measured by: other -->",
      "| stays |",
      "",
    ]);
  });

  it("replaces the caption of an earlier run", () => {
    const page = updateTables(PAGE_TEXT, () => run());
    const updated = updateTables(page, () => ({ ...run(), date: "2027-02-03" }));
    expect(updated).to.equal(page.replaceAll("2027-01-02", "2027-02-03"));
  });

  it("omits an earlier build as a baseline, and then the empty columns", () => {
    const compared = run({
      name: "All vs. abc: RSS",
      dcosNet: sample(1),
      baseline: sample(2),
      reference: "release abc",
    });
    expect(updateTables(PAGE_TEXT, () => compared)).to.include(
      "| Measurement | dcos-net |\n|---|---|\n| All: RSS | 1 ±0.0123 ms |\n",
    );
  });

  it("prints no deviation for a single sample", () => {
    const single = run({ name: "once", dcosNet: { runs: 1, median: 7, mad: 0, smallest: 7 } });
    expect(updateTables(PAGE_TEXT, () => single)).to.include("| once | 7 ms |");
  });

  it("names no budget and no earlier build", () => {
    expect(readFileSync(PAGE, "utf8")).to.not.match(
      /budget|\| (?:met|missed)\b|\b(?=\d*[a-f])[\da-f]{7,}\b|\brelease \d/i,
    );
  });

  it("leaves a table unchanged if only some of its benchmarks ran", () => {
    expect(updateTables(PAGE_TEXT, (name) => (name === "one" ? results["one"] : undefined))).to.equal(PAGE_TEXT);
  });

  it("refers only to existing benchmarks", () => {
    const names = [...readFileSync(PAGE, "utf8").matchAll(/<!-- measured by: ([\w -]+) -->/g)].flatMap(
      ([, list = ""]) => list.split(" "),
    );
    const bench = readFileSync(new URL("../../../runner/bench.ts", import.meta.url), "utf8");
    const tests = [...new Bun.Glob("test/bench/**/*.ts").scanSync(`${import.meta.dir}/../../../..`)]
      .map((path) => readFileSync(`${import.meta.dir}/../../../../${path}`, "utf8"))
      .join("\n");
    expect(names.filter((name) => !`${bench}${tests}`.includes(`"${name}"`))).to.deep.equal([]);
    expect(names).to.not.deep.equal([]);
  });
});

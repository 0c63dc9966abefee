import { readFileSync } from "node:fs";
import { expect } from "chai";
import { PAGE, type Results, updateTables } from "../../../runner/bench-page.ts";

const sample = (median: number) => ({ runs: 3, median, mad: 0.0123, smallest: median });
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
    one: {
      results: [{ name: "a call", dcosNet: sample(5.5555), baseline: sample(4), reference: "x", budget: { ratio: 1 } }],
    },
    two: { results: [{ name: "memory", unit: "MB", dcosNet: sample(1234.5), budget: { max: 2000 } }] },
  };

  it("updates measured tables with ratios and results, and preserves the others", () => {
    expect(updateTables(PAGE_TEXT, (name) => results[name]).split("\n")).to.deep.equal([
      "# Page",
      "<!-- measured by: one two -->",
      "| Measurement | dcos-net | Baseline | Ratio | Budget | Result |",
      "|---|---|---|---|---|---|",
      "| a call | 5.56 ±0.0123 ms | 4 ±0.0123 ms | 1.39 | ≤ 1 × | missed by 39 % |",
      "| memory | 1,235 ±0.0123 MB |  |  | ≤ 2,000 MB | met |",
      "",
      "text",
      "<!-- measured by: other -->",
      "| stays |",
      "",
    ]);
  });

  it("prints no deviation for a single sample", () => {
    const single = { results: [{ name: "once", dcosNet: { runs: 1, median: 7, mad: 0, smallest: 7 } }] };
    expect(updateTables(PAGE_TEXT, () => single)).to.include("| once | 7 ms |");
  });

  it("leaves a table unchanged if only some of its benchmarks ran", () => {
    expect(updateTables(PAGE_TEXT, (name) => (name === "one" ? results["one"] : undefined))).to.equal(PAGE_TEXT);
  });

  it("refers only to existing benchmarks", () => {
    const names = [...readFileSync(PAGE, "utf8").matchAll(/<!-- measured by: ([\w -]+) -->/g)].flatMap(
      ([, list = ""]) => list.split(" "),
    );
    const bench = readFileSync(new URL("../../../runner/bench.ts", import.meta.url), "utf8");
    const tests = [...new Bun.Glob("test/bench/*.ts").scanSync(`${import.meta.dir}/../../../..`)]
      .map((path) => readFileSync(`${import.meta.dir}/../../../../${path}`, "utf8"))
      .join("\n");
    expect(names.filter((name) => !`${bench}${tests}`.includes(`"${name}"`))).to.deep.equal([]);
    expect(names).to.not.deep.equal([]);
  });
});

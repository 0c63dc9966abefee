import { existsSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { manualPages, matchesOutput, parseSteps, ROOT, readPage } from "../support/manual/manual.ts";
import { isTestedElsewhere, TESTED_ELSEWHERE, WALKS, walkSteps } from "../support/manual/walks.ts";
import { RELEASES } from "../support/released.ts";

/** `make bench PAGE=1` generates this page. */
const BENCHMARKS = "docs/reference/benchmarks.md";

/** Returns the numbers in a text, except the versions of Linux and Debian. */
function findFigures(text: string): string[] {
  return text.replace(/(?:Linux|Debian)\s+[\d.]+/g, "").match(/\d+(?:[.,]\d+)*/g) ?? [];
}

describe("the manual", () => {
  const pages = manualPages();
  const steps = pages.flatMap((page) => parseSteps(page));

  it("has every command covered in test/support/manual/walks.ts", () => {
    const covered = new Set(WALKS.flatMap((walk) => walkSteps(walk)).map(({ page, line }) => `${page}:${line}`));
    const missing = steps.filter((step) => !covered.has(`${step.page}:${step.line}`) && !isTestedElsewhere(step));
    expect(missing.map(({ page, line, command }) => `${page}:${line} ${command}`)).to.deep.equal([]);
  });

  it("contains every command that test/support/manual/walks.ts refers to", () => {
    const prefixes = WALKS.flatMap((walk) => Object.keys(walk.steps ?? {}).map((start) => `${walk.page}: ${start}`));
    const unused = [...prefixes, ...Object.keys(TESTED_ELSEWHERE)].filter(
      (prefix) => !steps.some(({ page, command }) => `${page}: ${command}`.startsWith(prefix)),
    );
    expect(unused).to.deep.equal([]);
  });

  it("delegates commands only to tests that exist", () => {
    expect(Object.values(TESTED_ELSEWHERE).filter((path) => !existsSync(join(ROOT, path)))).to.deep.equal([]);
  });

  it("has a changelog entry for each release", () => {
    expect(readPage("CHANGELOG.md").match(/^## /gm)).to.have.length(RELEASES.length + 1);
  });

  it("takes the README's performance figures from the benchmark page", () => {
    const section = readPage("README.md")
      .split(/^## /m)
      .find((text) => text.startsWith("Performance\n"));
    const figures = findFigures(section ?? "");
    const measured = findFigures(readPage(BENCHMARKS));
    expect(figures).not.to.deep.equal([]);
    expect(figures.filter((figure) => !measured.includes(figure))).to.deep.equal([]);
  });
});

describe("the manual's test helpers", () => {
  it("parse prompts, continuation lines and output in an indented block", () => {
    const text = "1. Run:\n   ```console\n   node-b# echo \\\n     hi\n   hi\n   # true\n   ```\n";
    expect(parseSteps("a.md", text)).to.deep.equal([
      { page: "a.md", line: 3, host: "node-b", command: "echo \\\n  hi", output: "hi\n" },
      { page: "a.md", line: 6, host: undefined, command: "true", output: "" },
    ]);
  });

  it("accept reworded output but reject different data", () => {
    const table = "NODE SUBNET\nnode-a alive 9.0.0.0/24\n";
    expect(matchesOutput(table, table.replace("NODE", "NAME"))).to.equal(true);
    expect(matchesOutput(table, table.replace("/24", "/25"))).to.equal(false);
    expect(matchesOutput(table, table.replace("alive", "unreachable"))).to.equal(false);
    expect(matchesOutput("...\nvia 9.0.0.1\n", "via 9.0.0.11")).to.equal(false);
    expect(matchesOutput("hello\n", "cannot fetch hello\n")).to.equal(false);
  });
});

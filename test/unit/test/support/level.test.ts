import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { readRecords } from "../../../runner/record.ts";
import { ROOT } from "../../../runner/root.ts";
import { DEFERRED_REASON, itAtFullLevel } from "../../../support/level.ts";

const DEFERRING_FILE = `
  import { atFullLevel, casesByLevel, itAtFullLevel, restAtFullLevel } from "${join(ROOT, "test/support/level.ts")}";
  itAtFullLevel("A", () => {});
  atFullLevel(() => it("B", () => {}));
  for (const name of casesByLevel(["C", "d"], (each) => each === "d")) it(name, () => {});
  restAtFullLevel();
  describe("E", () => {
    before(() => console.log("the hook ran"));
    it("F", () => {});
  });`;

describe("test levels", () => {
  let directory: string;
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), "dcos-net-levels-"));
  });
  afterEach(() => rmSync(directory, { recursive: true }));

  const runScript = (level: string, script: string, args: readonly string[]) =>
    Bun.$`${process.execPath} --bun test/runner/${script} ${args}`
      .cwd(ROOT)
      .env({ ...process.env, TEST_LEVEL: level, TMPDIR: directory })
      .text();

  async function runExample(level: string) {
    const [record, first, second] = [join(directory, "record"), join(directory, "1.ts"), join(directory, "2.ts")];
    writeFileSync(first, DEFERRING_FILE);
    writeFileSync(second, `it("g", () => {});`);
    const output = await runScript(level, "run-mocha.ts", [record, "", first, second]);
    const results = Map.groupBy(readRecords(record), ({ outcome, reason }) => reason ?? outcome);
    const names = [...results].map(([result, records]) => [result, records.map(({ name }) => name).join()]);
    return { ...Object.fromEntries(names), hasHookRun: output.includes("the hook ran") };
  }

  it("report deferred tests as skipped, without running their hooks or affecting the next file", async () => {
    const expected = { passed: "d,g", [DEFERRED_REASON]: "A,B,C,E F", hasHookRun: false };
    expect(await runExample("standard")).to.deep.equal(expected);
  });

  it("run deferred tests at full level", async () => {
    expect(await runExample("full")).to.deep.equal({ passed: "A,B,C,d,g,E F", hasHookRun: true });
  });

  itAtFullLevel("declare the same tests, apart from repetition counts", async () => {
    const files = [...new Bun.Glob("test/**/*.test.ts").scanSync(ROOT)].sort();
    const listTitles = async (level: string) => {
      const text = await runScript(level, "list-tests.ts", files);
      return new Set(text.replaceAll(/ \(skipped: .*?\)(?= |$)|\d[\d,]*/gm, "").split("\n"));
    };
    const [standard, full] = await Promise.all([listTitles("standard"), listTitles("full")]);
    expect(full.size).to.be.above(files.length);
    expect([...standard.symmetricDifference(full)]).to.deep.equal([]);
  });
});

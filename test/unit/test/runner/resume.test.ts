import { appendFileSync, mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import type { TestRecord } from "../../../runner/record.ts";
import { describeResumed, findPassedJobs, journalResult } from "../../../runner/resume.ts";
import { makeJob } from "./fixture.ts";

const JOBS = [..."abcd"].map((name) => makeJob(name));

describe("resuming a test run", () => {
  let root: string;
  beforeEach(() => {
    root = mkdtempSync(join(tmpdir(), "dcos-net-resume-"));
  });
  afterEach(() => rmSync(root, { recursive: true }));

  function finish(run: number, name: string, ...outcomes: TestRecord["outcome"][]) {
    const directory = join(root, String(run));
    mkdirSync(directory, { recursive: true });
    const records = outcomes.map((outcome) => ({ outcome, name }));
    const result = { job: makeJob(name), records, seconds: 1, logFile: "" };
    journalResult(directory, { settings: "full", source: `commit${run}` }, result, run);
  }
  const listKept = (settings = "full", jobs = JOBS) => findPassedJobs(root, settings, jobs).map(({ job }) => job.name);

  it("repeats the jobs that failed, were skipped or did not finish", () => {
    finish(1, "a", "passed", "skipped");
    finish(1, "b", "passed", "failed");
    finish(1, "c", "skipped");
    appendFileSync(join(root, "1/jobs.jsonl"), '{"name": "d", "rec');
    expect(listKept()).to.deep.equal(["a"]);
  });

  it("uses the latest result of each job", () => {
    finish(9, "a", "passed");
    finish(9, "b", "failed");
    finish(10, "a", "failed");
    finish(10, "b", "passed");
    expect(listKept()).to.deep.equal(["b"]);
  });

  it("ignores results for other settings or files", () => {
    finish(1, "a", "passed");
    expect(listKept("standard")).to.deep.equal([]);
    expect(listKept("full", [makeJob("a", {}, ["new.test.ts"])])).to.deep.equal([]);
  });

  it("reports the results that come from other code", () => {
    finish(1, "a", "passed");
    finish(2, "b", "passed");
    expect(describeResumed(findPassedJobs(root, "full", JOBS), "commit2")).to.equal(
      "Jobs kept from earlier runs: 2, of which 1 ran on other code (commit1)",
    );
  });
});

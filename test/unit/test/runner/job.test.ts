import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { type JobOptions, type JobResult, runJob, stallDetector } from "../../../runner/job.ts";
import { makeJob } from "./fixture.ts";

describe("a test job", () => {
  let options: JobOptions;

  beforeEach(() => {
    const logDirectory = mkdtempSync(join(tmpdir(), "dcos-net-job-"));
    const { signal } = new AbortController();
    options = { grep: "", logDirectory, isolate: false, strict: false, stallSeconds: 600, signal };
  });
  afterEach(() => rmSync(options.logDirectory, { recursive: true }));

  function run(source: string, overrides: Partial<JobOptions> = {}): Promise<JobResult> {
    const file = join(options.logDirectory, "example.test.ts");
    writeFileSync(file, source);
    return runJob(makeJob("example", {}, [file]), { ...options, ...overrides });
  }

  it("runs a failing test once, keeps its output and removes its temporary directory", async () => {
    const { records, logFile } = await run(`it("a", () => { console.log("in", Bun.env.TMPDIR); throw Error("x"); });`);
    expect(records.map(({ outcome }) => outcome)).to.deep.equal(["failed"]);
    const directories = readFileSync(logFile, "utf8").match(/(?<=^in )\/.*/gm);
    expect(directories?.map((directory) => existsSync(directory))).to.deep.equal([false]);
  });

  it("fails after a crash and keeps earlier results", async () => {
    const { records } = await run(`it("a", () => {}); it("b", () => process.kill(process.pid, "SIGKILL"));`);
    expect(records[0]).to.deep.equal({ outcome: "passed", name: "a" });
    expect(records[1]).to.include({ outcome: "failed", reason: 'exited with status 137 after "a"' });
  });

  it("fails if a file cannot be loaded", async () => {
    const { records } = await run(`throw Error("broken import");`);
    expect(records[0]).to.include({ outcome: "failed", reason: "exited with status 1 before the first result" });
    expect(records[0]?.detail).to.include("broken import");
  });

  it("fails if a test exits the process with status 0", async () => {
    const { records } = await run(`it("a", () => process.exit(0));`);
    expect(records.map(({ outcome }) => outcome)).to.deep.equal(["failed"]);
  });

  it("is stopped if it hangs", async () => {
    const { records } = await run(`it("a", () => Bun.sleepSync(600_000));`, { stallSeconds: 0.5 });
    expect(records[0]).to.include({ outcome: "failed", reason: "made no progress for 0.5 s before the first result" });
  });

  it("may take any time while it makes progress", () => {
    const isStalled = stallDetector(10, 0);
    const verdicts = [isStalled(0, 9), isStalled(1, 100), isStalled(1, 110), isStalled(1, 111)];
    expect(verdicts).to.deep.equal([false, false, false, true]);
  });

  it("is skipped without its programs, or fails in strict mode", async () => {
    const job = makeJob("example", { programs: ["no-such-program"] });
    const reason = "not installed: no-such-program";
    expect((await runJob(job, options)).records[0]).to.include({ outcome: "skipped", reason });
    expect((await runJob(job, { ...options, strict: true })).records[0]).to.include({ outcome: "failed", reason });
  });
});

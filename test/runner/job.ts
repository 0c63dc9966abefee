import { mkdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import type { Job } from "./plan.ts";
import { runProcess } from "./process.ts";
import { readRecords, type TestRecord } from "./record.ts";
import type { Tier } from "./tiers.ts";

const LOG_TAIL_LINES = 20;
const POLL_INTERVAL_MS = 1000;
/** The exit status of mocha and bats after a failed test. */
const TESTS_FAILED = 1;

export interface JobOptions {
  /** A regular expression for test titles; empty selects all. */
  readonly grep: string;
  readonly logDirectory: string;
  readonly isolate: boolean;
  /** Treats missing prerequisites as failures. */
  readonly strict: boolean;
  /** The job is considered hung if no test finishes for this long. Its total duration is unlimited. */
  readonly stallSeconds: number;
  readonly signal: AbortSignal;
}

export interface JobResult {
  readonly job: Job;
  readonly records: readonly TestRecord[];
  readonly seconds: number;
  readonly logFile: string;
}

/** Runs a job once. A crash or a hang is reported as an additional failed test. */
export async function runJob(job: Job, options: JobOptions): Promise<JobResult> {
  const start = performance.now();
  const logFile = join(options.logDirectory, `${job.name}.log`);
  mkdirSync(dirname(logFile), { recursive: true });
  writeFileSync(logFile, `Files: ${job.files.join(" ")}\n`);
  const reason = findMissingPrerequisite(job.tier);
  const records: TestRecord[] =
    reason === undefined
      ? await runTests(job, logFile, options)
      : [{ outcome: options.strict ? "failed" : "skipped", name: `job ${job.name}`, reason }];
  return { job, records, seconds: (performance.now() - start) / 1000, logFile };
}

function findMissingPrerequisite({ needsRoot, programs }: Tier): string | undefined {
  if (needsRoot && process.getuid?.() !== 0) return "needs root";
  const missing = programs.filter((program) => Bun.which(program) === null);
  return missing.length > 0 ? `not installed: ${missing.join(", ")}` : undefined;
}

async function runTests({ name, tier, files }: Job, logFile: string, options: JobOptions): Promise<TestRecord[]> {
  const recordFile = join(options.logDirectory, `${name}.jsonl`);
  writeFileSync(recordFile, "");
  const stalled = new AbortController();
  const isStalled = stallDetector(options.stallSeconds * 1000, performance.now());
  const watchdog = setInterval(() => {
    if (isStalled(statSync(recordFile).size, performance.now())) stalled.abort();
  }, POLL_INTERVAL_MS);
  const script = join(import.meta.dir, `run-${tier.runner}.ts`);
  const status = await runProcess([process.execPath, "--bun", script, recordFile, options.grep, ...files], {
    logFile,
    isolation: options.isolate ? { offline: tier.fetches !== true } : undefined,
    signal: AbortSignal.any([options.signal, stalled.signal]),
  }).finally(() => clearInterval(watchdog));

  const records = readRecords(recordFile);
  const withFailure = (problem: string): TestRecord[] => {
    const last = records.at(-1);
    const position = last === undefined ? "before the first result" : `after "${last.name}"`;
    const detail = readFileSync(logFile, "utf8").trimEnd().split("\n").slice(-LOG_TAIL_LINES).join("\n");
    return [...records, { outcome: "failed", name: `job ${name}`, reason: `${problem} ${position}`, detail }];
  };
  if (stalled.signal.aborted) return withFailure(`made no progress for ${options.stallSeconds} s`);
  const isExplained = status === TESTS_FAILED && records.some(({ outcome }) => outcome === "failed");
  return status === 0 || isExplained ? records : withFailure(`exited with status ${status}`);
}

/** Returns a function that reports whether a progress counter has stood still for longer than `limitMs`. */
export function stallDetector(limitMs: number, startMs: number): (progress: number, nowMs: number) => boolean {
  let last = { progress: 0, atMs: startMs };
  return (progress, nowMs) => {
    if (progress !== last.progress) last = { progress, atMs: nowMs };
    return nowMs - last.atMs > limitMs;
  };
}

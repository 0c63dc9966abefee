import { constants } from "node:os";
import { SEED } from "../support/seed.ts";
import durations from "./durations.json";
import { type JobOptions, type JobResult, runJob } from "./job.ts";
import { createLogDirectory, writeDurations } from "./logs.ts";
import { type Options, parseOptions } from "./options.ts";
import { type Job, planJobs } from "./plan.ts";
import { canIsolate } from "./process.ts";
import { Progress } from "./progress.ts";
import { longestFirst, runQueue } from "./queue.ts";
import { failEmptyTiers, formatCounts, formatReport, withOutcome } from "./report.ts";
import { TIERS } from "./tiers.ts";

// The test runner (see docs/testing.md):
//
//   bun test/runner/test.ts [--tier NAME,...] [--grep PATTERN] [--seeded] [--cores N] [--logs DIRECTORY] [PATH...]
//
// Exit status: 0 success, 1 a test failed or none matched, 2 invalid usage, 128 + N interrupted by signal N.

function readCommandLine(): { options: Options; jobs: Job[] } {
  try {
    const options = parseOptions(process.argv.slice(2), process.env);
    return { options, jobs: longestFirst(planJobs(TIERS, options.selection), durations) };
  } catch (error) {
    console.error((error as Error).message);
    process.exit(2);
  }
}

/** The abort reason is the exit status for the first signal received. */
function abortOnInterrupt(): AbortSignal {
  const controller = new AbortController();
  for (const name of ["SIGHUP", "SIGINT", "SIGTERM"] as const) {
    process.on(name, () => controller.abort(128 + constants.signals[name]));
  }
  return controller.signal;
}

async function runJobs(jobs: readonly Job[], cores: number, options: JobOptions): Promise<JobResult[]> {
  using progress = new Progress(jobs.length);
  const results: JobResult[] = [];
  await runQueue(jobs, cores, options.signal, async (job) => {
    progress.start(job);
    const result = await runJob(job, options);
    if (options.signal.aborted) return;
    results.push(result);
    progress.finish(result);
  });
  return results;
}

async function main(): Promise<number> {
  const { options, jobs } = readCommandLine();
  const { selection, cores, grep, strict, stallSeconds } = options;
  const signal = abortOnInterrupt();
  const logDirectory = createLogDirectory(options.logRoot);
  const settings = `Level: ${selection.level}, cores: ${cores}, SEED=${SEED}\nLogs: ${logDirectory}`;
  console.log(`${settings}\n`);

  const isolate = canIsolate();
  const finished = await runJobs(jobs, cores, { grep, logDirectory, isolate, strict, stallSeconds, signal });
  const results = grep === "" && !signal.aborted ? failEmptyTiers(finished) : finished;
  writeDurations(logDirectory, results);
  console.log(`${formatReport(results)}\n${settings}`);
  if (signal.aborted) {
    console.log(`Interrupted after ${results.length} of ${jobs.length} jobs.`);
    return signal.reason;
  }
  const isEmpty = results.every(({ records }) => records.length === 0);
  if (isEmpty) console.log("No test matches the selection.");
  console.log(formatCounts(results));
  return isEmpty || withOutcome(results, "failed").length > 0 ? 1 : 0;
}

process.exitCode = await main();

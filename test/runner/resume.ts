import { createHash } from "node:crypto";
import { appendFileSync, existsSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import type { JobResult } from "./job.ts";
import type { Job } from "./plan.ts";
import { ROOT } from "./root.ts";

const JOURNAL = "jobs.jsonl";

export interface RunIdentity {
  /** The settings that select test cases. Results are comparable only if these are equal. */
  readonly settings: string;
  /** The commit and its uncommitted changes. */
  readonly source: string;
}

interface Entry extends RunIdentity, Omit<JobResult, "job"> {
  readonly name: string;
  readonly files: readonly string[];
  readonly finishedAt: number;
}

export interface EarlierResult extends JobResult {
  readonly source: string;
}

export function identifySource(): string {
  const git = (...args: string[]) => Bun.spawnSync(["git", ...args], { cwd: ROOT }).stdout.toString();
  const commit = git("rev-parse", "--short", "HEAD").trim();
  const changes = git("diff", "HEAD") + git("ls-files", "--others", "--exclude-standard");
  return changes === "" ? commit : `${commit}+${createHash("sha256").update(changes).digest("hex").slice(0, 8)}`;
}

/** Writes the result at once, so that it survives a killed runner. */
export function journalResult(directory: string, run: RunIdentity, { job, ...result }: JobResult, now: number): void {
  const entry: Entry = { ...run, ...result, name: job.name, files: job.files, finishedAt: now };
  appendFileSync(join(directory, JOURNAL), `${JSON.stringify(entry)}\n`);
}

/** Returns the results of the jobs whose latest run with the same settings and files passed. */
export function findPassedJobs(logRoot: string, settings: string, jobs: readonly Job[]): EarlierResult[] {
  const entries = (existsSync(logRoot) ? readdirSync(logRoot) : [])
    .flatMap((run) => readJournal(join(logRoot, run, JOURNAL)))
    .filter((entry) => entry.settings === settings)
    .sort((a, b) => a.finishedAt - b.finishedAt);
  return jobs.flatMap((job) => {
    const latest = entries.findLast(({ name, files }) => name === job.name && Bun.deepEquals(files, job.files));
    if (latest === undefined) return [];
    const { records, seconds, logFile, source } = latest;
    const outcomes = new Set(records.map(({ outcome }) => outcome));
    // A job that was skipped entirely may have its prerequisites now.
    return outcomes.has("passed") && !outcomes.has("failed") ? [{ job, records, seconds, logFile, source }] : [];
  });
}

/** Ignores a last line that a crash truncated. */
function readJournal(path: string): Entry[] {
  if (!existsSync(path)) return [];
  const lines = readFileSync(path, "utf8").split("\n").slice(0, -1);
  return lines.map((line) => JSON.parse(line) as Entry);
}

/** States how many results were kept, and which of them do not come from the current source. */
export function describeResumed(kept: readonly EarlierResult[], source: string): string {
  const outdated = kept.filter((result) => result.source !== source);
  const sources = [...new Set(outdated.map((result) => result.source))].join(", ");
  const warning = outdated.length === 0 ? "" : `, of which ${outdated.length} ran on other code (${sources})`;
  return `Jobs kept from earlier runs: ${kept.length}${warning}`;
}

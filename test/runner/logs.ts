import { mkdirSync, mkdtempSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { JobResult } from "./job.ts";

/** Creates a directory for one run, so that a rerun never overwrites the logs of a failure. */
export function createLogDirectory(parent: string): string {
  const timestamp = new Date().toISOString().slice(0, 19).replaceAll(":", "");
  try {
    mkdirSync(parent, { recursive: true });
    return mkdtempSync(join(parent, `${timestamp}-`));
  } catch (error) {
    // After `sudo make test`, the parent belongs to root.
    if ((error as NodeJS.ErrnoException).code !== "EACCES") throw error;
    return mkdtempSync(join(tmpdir(), "dcos-net-test-logs-"));
  }
}

/** Writes each job's duration in seconds, in the format of test/runner/durations.json. */
export function writeDurations(directory: string, results: readonly JobResult[]): void {
  const entries = results.map(({ job, seconds }) => [job.name, Math.ceil(seconds)] as const);
  const durations = Object.fromEntries(entries.sort(([a], [b]) => a.localeCompare(b)));
  writeFileSync(join(directory, "durations.json"), `${JSON.stringify(durations, null, 2)}\n`);
}

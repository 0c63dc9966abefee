import { appendFileSync, readFileSync } from "node:fs";

/** The result of one test. Jobs pass these to the runner in a JSON Lines file. */
export interface TestRecord {
  readonly outcome: "passed" | "failed" | "skipped";
  readonly name: string;
  /** The source file of a failed test. */
  readonly file?: string | undefined;
  /** The cause of a skip, or of a failure outside any test. */
  readonly reason?: string;
  /** The error and diff of a failed test, followed by log excerpts. */
  readonly detail?: string;
}

/** A line that extends the detail of the preceding record. */
interface Continuation {
  readonly more: string;
}

/** Writes immediately, so that results survive a crash and the runner can see progress. */
export function appendRecord(path: string, record: TestRecord): void {
  appendFileSync(path, `${JSON.stringify(record)}\n`);
}

/** Adds text to the last record, such as logs that a hook collects after the failure. */
export function appendDetail(path: string, more: string): void {
  appendFileSync(path, `${JSON.stringify({ more } satisfies Continuation)}\n`);
}

/** Ignores a last line that a crash truncated. */
export function readRecords(path: string): TestRecord[] {
  const records: TestRecord[] = [];
  for (const line of readFileSync(path, "utf8").split("\n").slice(0, -1)) {
    const entry = JSON.parse(line) as TestRecord | Continuation;
    if (!("more" in entry)) {
      records.push(entry);
      continue;
    }
    const last = records.pop();
    if (last === undefined) continue;
    records.push({ ...last, detail: last.detail === undefined ? entry.more : `${last.detail}\n${entry.more}` });
  }
  return records;
}

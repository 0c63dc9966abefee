import type { JobResult } from "./job.ts";
import type { Job } from "./plan.ts";
import { formatCounts, withOutcome } from "./report.ts";

const HEARTBEAT_MS = 30_000;

/** Prints a line for each finished job, and lists the running jobs if none has finished for a while. */
export class Progress implements Disposable {
  readonly #total: number;
  readonly #start = performance.now();
  readonly #running = new Set<string>();
  readonly #heartbeat = setInterval(() => this.#print(`running: ${[...this.#running].join(", ")}`), HEARTBEAT_MS);
  #finished = 0;

  constructor(total: number) {
    this.#total = total;
  }

  start(job: Job): void {
    this.#running.add(job.name);
  }

  finish(result: JobResult): void {
    const { job, records, seconds } = result;
    this.#running.delete(job.name);
    this.#finished++;
    if (records.length === 0) return;
    const duration = `${seconds.toFixed(0).padStart(4)} s`;
    this.#print(`${verdict(result).padEnd(4)} ${job.name.padEnd(30)} ${duration}  ${formatCounts([result])}`);
    this.#heartbeat.refresh();
  }

  [Symbol.dispose](): void {
    clearInterval(this.#heartbeat);
  }

  #print(text: string): void {
    const elapsed = new Date(performance.now() - this.#start).toISOString().slice(11, 19);
    const finished = String(this.#finished).padStart(String(this.#total).length);
    console.log(`${elapsed} [${finished}/${this.#total}] ${text}`);
  }
}

function verdict(result: JobResult): string {
  if (withOutcome([result], "failed").length > 0) return "FAIL";
  return withOutcome([result], "passed").length > 0 ? "ok" : "skip";
}

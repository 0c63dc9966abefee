import type { Job } from "./plan.ts";

/** The share of a core reserved for a job that spends most of its time waiting for other programs. */
const WAITING_JOB_CORES = 0.5;

export function reservedCores({ tier }: Job): number {
  return tier.cpuBound === true ? 1 : WAITING_JOB_CORES;
}

/**
 * Starting long jobs first keeps all cores busy until the end. A job that was never measured may be long. Exclusive
 * jobs come last, because cores are idle while such a job waits for the running ones.
 */
export function longestFirst(jobs: readonly Job[], durations: Readonly<Record<string, number>>): Job[] {
  const estimate = ({ name }: Job): number => durations[name] ?? Number.MAX_SAFE_INTEGER;
  const rank = ({ tier }: Job): number => Number(tier.exclusive === true);
  return jobs.toSorted((a, b) => rank(a) - rank(b) || estimate(b) - estimate(a));
}

/** Runs each job once, in order, starting the next whenever fewer than `cores` are reserved. After an abort it starts
 *  no more jobs and waits for the running ones. */
export async function runQueue(
  jobs: readonly Job[],
  cores: number,
  signal: AbortSignal,
  run: (job: Job) => Promise<void>,
): Promise<void> {
  const running = new Set<Promise<void>>();
  let reserved = 0;
  for (const job of jobs) {
    while (reserved >= cores || (job.tier.exclusive && running.size > 0)) await Promise.race(running);
    if (signal.aborted) break;
    const share = job.tier.exclusive ? cores : reservedCores(job);
    reserved += share;
    const finished: Promise<void> = run(job).then(() => {
      reserved -= share;
      running.delete(finished);
    });
    running.add(finished);
  }
  await Promise.all(running);
}

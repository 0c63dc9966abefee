import { readdirSync, readFileSync } from "node:fs";
import { systemCall } from "../../kernel/system/ffi.ts";

/** Returns the CPU time of a process's current threads, in nanoseconds. */
export function readCpuNs(pid: number): number {
  const threads = `/proc/${pid}/task`;
  const readThread = (id: string) => Number.parseInt(readFileSync(`${threads}/${id}/schedstat`, "utf8"), 10);
  return readdirSync(threads).reduce((total, id) => total + readThread(id), 0);
}

const CPUCLOCK_SCHED = 2;
const TIME = new BigUint64Array(2);
const TIME_BYTES = new Uint8Array(TIME.buffer);
const MS_PER_TICK = 10;

/** Returns the CPU time of a process and its ended threads, in milliseconds. It advances between ticks. */
export function readProcessCpuMs(pid: number): number {
  // The ID of a process's clock, as clock_getcpuclockid(3) computes it.
  systemCall("read the CPU time", "clock_gettime", (~pid << 3) | CPUCLOCK_SCHED, TIME_BYTES);
  return Number(TIME[0]) * 1e3 + Number(TIME[1]) / 1e6;
}

/** Returns the CPU time of the children that a process has waited for, in milliseconds. */
export function readChildrenCpuMs(pid: number): number {
  const stat = readFileSync(`/proc/${pid}/stat`, "latin1");
  const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
  return (Number(fields[13]) + Number(fields[14])) * MS_PER_TICK;
}

function readOwnCpuSeconds(): number {
  return readProcessCpuMs(process.pid) / 1e3;
}

/**
 * Repeats `step` for `seconds` of CPU time, and returns the work per CPU-second. `step` returns the work that it did.
 * The time includes the kernel's packet processing, which runs within the sender's system calls.
 */
export function measureWorkRate(seconds: number, step: () => number, readSeconds = readOwnCpuSeconds): number {
  const start = readSeconds();
  for (let work = step(); ; work += step()) {
    const elapsed = readSeconds() - start;
    if (elapsed >= seconds) return work / elapsed;
  }
}

/**
 * Runs `action` with the main thread, and the threads that it starts, on one core. Under the batch policy, a thread
 * that wakes up does not preempt the running one, so the threads switch equally often on an idle and a busy machine.
 */
export async function runOnOneCore<T>(action: () => Promise<T>): Promise<T> {
  const cores = /^Cpus_allowed_list:\s*(\S+)/m.exec(readFileSync("/proc/self/status", "utf8"))?.[1] ?? "0";
  const schedule = (list: string, policy: string) =>
    Bun.$`taskset -pc ${list} ${process.pid} && chrt ${policy} -p 0 ${process.pid}`.quiet();
  await schedule(cores.split(/[,-]/).at(-1) ?? "0", "--batch");
  try {
    return await action();
  } finally {
    await schedule(cores, "--other");
  }
}

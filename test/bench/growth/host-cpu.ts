import { readdirSync, readlinkSync } from "node:fs";
import { tryOr } from "../../../lib/error.ts";
import { readChildrenCpuMs, readProcessCpuMs } from "../cpu-time.ts";

const WINDOW_MS = 500;
/** The host is at rest if it uses less than this in one window. */
const REST_MS = 20;
/** An agent that never rests is charged this much CPU time, which is enough to rank it first. */
const MAX_BUSY_MS = 10_000;

/** Whether each process that ran at the last call is the host's. Most processes of a machine are not. */
let known = new Map<number, boolean>();

/** Lists the processes that this benchmark host has started, including daemons. Only they have its mount namespace. */
export function listHostProcesses(): number[] {
  const namespaceOf = (pid: number): string => tryOr(() => readlinkSync(`/proc/${pid}/ns/mnt`), "");
  const own = readlinkSync("/proc/self/ns/mnt");
  const pids = readdirSync("/proc")
    .map(Number)
    .filter((pid) => pid > 0 && pid !== process.pid);
  known = new Map(pids.map((pid) => [pid, known.get(pid) !== false && namespaceOf(pid) === own]));
  return pids.filter((pid) => known.get(pid));
}

/** Returns the CPU milliseconds of all programs that this host has started, whether they still run or not. */
export function readHostCpuMs(): number {
  const readFamily = (pid: number): number => tryOr(() => readProcessCpuMs(pid) + readChildrenCpuMs(pid), 0);
  return listHostProcesses().reduce((sum, pid) => sum + readFamily(pid), readChildrenCpuMs(process.pid));
}

/** Returns the CPU milliseconds that the host's programs use during `action`. */
export async function measureCpuMs(action: () => Promise<unknown>): Promise<number> {
  const before = readHostCpuMs();
  await action();
  return readHostCpuMs() - before;
}

/** Waits until the work that follows a change has ended. */
export async function waitForRest(): Promise<void> {
  for (let busyMs = 0; busyMs < MAX_BUSY_MS;) {
    const usedMs = await measureCpuMs(() => Bun.sleep(WINDOW_MS));
    if (usedMs < REST_MS) return;
    busyMs += usedMs;
  }
}

import { readdirSync, readFileSync, statSync } from "node:fs";
import { linuxFiles } from "../../kernel/system/file.ts";
import { readProcessStat } from "../../lib/host/process-stat.ts";

/** Identifies a process even if its PID is later reused. */
export interface ProcessId {
  readonly pid: number;
  /** The start time in clock ticks since boot: field 22 of /proc/<pid>/stat (proc(5)). */
  readonly start: string;
}

/** Returns the process with this PID, or undefined if it does not exist or is a zombie. */
export function identifyProcess(pid: number): ProcessId | undefined {
  const { start } = readProcessStat(linuxFiles, pid) ?? {};
  return start === undefined ? undefined : { pid, start };
}

/** Returns the state letter of /proc/<pid>/stat, or undefined if the process has exited. */
export function readProcessState({ pid, start }: ProcessId): string | undefined {
  const found = readProcessStat(linuxFiles, pid);
  return found?.start === start ? found.state : undefined;
}

export function isAlive({ pid, start }: ProcessId): boolean {
  return identifyProcess(pid)?.start === start;
}

/** Lists the processes in the given network namespaces, identified by {@link netnsIdentity}. */
export function listProcessesIn(namespaces: ReadonlySet<string>): ProcessId[] {
  return readdirSync("/proc").flatMap((name) => {
    if (!/^\d+$/.test(name)) return [];
    const identity = netnsIdentity(`/proc/${name}/ns/net`);
    if (identity === undefined || !namespaces.has(identity)) return [];
    if (!namespaces.has(findMajorityNetns(Number(name)) ?? "")) return [];
    return identifyProcess(Number(name)) ?? [];
  });
}

/** Limits the number of threads inspected per process, because a JVM can have hundreds. */
const MAX_SAMPLED_THREADS = 7;

/**
 * Returns the network namespace that most of a process's threads are in. `/proc/<pid>/ns/net` covers only the main
 * thread, which agents, plugins and runtimes temporarily move into containers.
 */
export function findMajorityNetns(pid: number): string | undefined {
  try {
    const threads = readdirSync(`/proc/${pid}/task`).slice(0, MAX_SAMPLED_THREADS);
    const identities = threads.flatMap((thread) => netnsIdentity(`/proc/${pid}/task/${thread}/ns/net`) ?? []);
    const groups = [...Map.groupBy(identities, (identity) => identity).values()];
    return groups.sort((one, other) => other.length - one.length)[0]?.[0];
  } catch {
    return undefined;
  }
}

/** Yields one process from each network namespace that contains processes. */
export function* listActiveNetns(): Generator<{ identity: string; pid: number; path: string }> {
  const seen = new Set<string>();
  for (const name of readdirSync("/proc")) {
    const path = `/proc/${name}/ns/net`;
    const identity = /^\d+$/.test(name) ? netnsIdentity(path) : undefined;
    if (identity === undefined || seen.has(identity) || findMajorityNetns(Number(name)) !== identity) continue;
    seen.add(identity);
    yield { identity, pid: Number(name), path };
  }
}

/** Returns the device and inode that uniquely identify a namespace, or undefined if the file is missing. */
export function netnsIdentity(path: string): string | undefined {
  try {
    const { dev, ino } = statSync(path, { bigint: true });
    return `${dev}:${ino}`;
  } catch {
    return undefined;
  }
}

/**
 * How long to wait after SIGKILL. A killed process needs CPU time to exit, which can take seconds on a busy machine.
 */
const MAX_KILL_MS = 30_000;

/**
 * Sends SIGTERM, then SIGKILL after `graceMs`. Calls `find` on every poll to include new child processes. Returns false
 * if any process survives SIGKILL for {@link MAX_KILL_MS}.
 */
export async function terminateProcesses(find: () => readonly ProcessId[], graceMs: number): Promise<boolean> {
  if (await signalUntilGone(find, "SIGTERM", graceMs)) return true;
  return signalUntilGone(find, "SIGKILL", MAX_KILL_MS);
}

async function signalUntilGone(
  find: () => readonly ProcessId[],
  signal: NodeJS.Signals,
  limitMs: number,
): Promise<boolean> {
  const signaled = new Set<string>();
  const deadline = performance.now() + limitMs;
  for (;;) {
    const remaining = find();
    // One search misses a process that starts during it, if its parent exits before it is examined.
    if (remaining.length === 0 && find().length === 0) return true;
    for (const { pid, start } of remaining) {
      if (signaled.has(`${pid}:${start}`)) continue;
      signaled.add(`${pid}:${start}`);
      sendSignal(pid, signal);
    }
    if (performance.now() >= deadline) return false;
    await Bun.sleep(20);
  }
}

function sendSignal(pid: number, signal: NodeJS.Signals): void {
  try {
    process.kill(pid, signal);
  } catch {
    // The process has already exited.
  }
}

/** Returns the kernel's unique ID for the current boot. */
export function bootId(): string {
  return readFileSync("/proc/sys/kernel/random/boot_id", "utf8").trim();
}

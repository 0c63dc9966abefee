import { readdirSync, readFileSync, statSync } from "node:fs";

/** A process that can't be mistaken for a later one of the same number. */
export interface ProcessId {
  readonly pid: number;
  /** When it was started, clock ticks since boot: field 22 of /proc/<pid>/stat (proc(5)). */
  readonly start: string;
}

/** The process that now has this number; undefined when there is none, or when it has ended and only waits for its
 *  parent. */
export function processOf(pid: number): ProcessId | undefined {
  const { start } = statOf(pid) ?? {};
  return start === undefined ? undefined : { pid, start };
}

/** What a process does, as proc_pid_stat(5) has it: `R` runs, `S` sleeps, `D` waits for a disk, `T` is stopped by a
 *  signal. Undefined when it has ended. */
export function stateOf({ pid, start }: ProcessId): string | undefined {
  const found = statOf(pid);
  return found?.start === start ? found.state : undefined;
}

function statOf(pid: number): { readonly state: string; readonly start: string } | undefined {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, "latin1");
    // The second field is the program's name in parentheses and may itself hold spaces and parentheses.
    const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
    const [state, start] = [fields[0], fields[19]];
    return state === undefined || "ZX".includes(state) || start === undefined ? undefined : { state, start };
  } catch {
    return undefined;
  }
}

export function isAlive({ pid, start }: ProcessId): boolean {
  return processOf(pid)?.start === start;
}

/** Processes that live in one of the namespaces, given as identities by {@link netnsIdentity}. */
export function processesIn(namespaces: ReadonlySet<string>): ProcessId[] {
  return readdirSync("/proc").flatMap((name) => {
    if (!/^\d+$/.test(name)) return [];
    const identity = netnsIdentity(`/proc/${name}/ns/net`);
    if (identity === undefined || !namespaces.has(identity)) return [];
    if (!namespaces.has(homeNetnsOf(Number(name)) ?? "")) return [];
    return processOf(Number(name)) ?? [];
  });
}

/** A JVM has hundreds. */
const THREADS_ASKED = 7;

/** The network namespace of most threads of a process. `/proc/<pid>/ns/net` is that of the main thread alone, and an
 *  agent, a plugin or a runtime sends its main thread into containers now and then. */
export function homeNetnsOf(pid: number): string | undefined {
  try {
    const threads = readdirSync(`/proc/${pid}/task`).slice(0, THREADS_ASKED);
    const identities = threads.flatMap((thread) => netnsIdentity(`/proc/${pid}/task/${thread}/ns/net`) ?? []);
    const groups = [...Map.groupBy(identities, (identity) => identity).values()];
    return groups.sort((one, other) => other.length - one.length)[0]?.[0];
  } catch {
    return undefined;
  }
}

/** Each network namespace that has a process, with one that lives in it. */
export function* inhabitedNetns(): Generator<{ identity: string; pid: number; path: string }> {
  const seen = new Set<string>();
  for (const name of readdirSync("/proc")) {
    const path = `/proc/${name}/ns/net`;
    const identity = /^\d+$/.test(name) ? netnsIdentity(path) : undefined;
    if (identity === undefined || seen.has(identity) || homeNetnsOf(Number(name)) !== identity) continue;
    seen.add(identity);
    yield { identity, pid: Number(name), path };
  }
}

/** Device and inode of a namespace file; undefined when it is missing. Equal for all files of one namespace. */
export function netnsIdentity(path: string): string | undefined {
  try {
    const { dev, ino } = statSync(path, { bigint: true });
    return `${dev}:${ino}`;
  } catch {
    return undefined;
  }
}

/** A killed process needs CPU time to exit, which can take seconds on a busy machine. */
const MAX_KILL_MS = 30_000;

/** Asks processes to end, and ends those that have not after `graceMs` milliseconds. `find` is asked again each time,
 *  so that children born meanwhile are included. Returns when none is left, or false when some survive even SIGKILL
 *  for {@link MAX_KILL_MS}. */
export async function endProcesses(find: () => readonly ProcessId[], graceMs: number): Promise<boolean> {
  if (await signalUntilGone(find, "SIGTERM", graceMs)) return true;
  return signalUntilGone(find, "SIGKILL", MAX_KILL_MS);
}

async function signalUntilGone(
  find: () => readonly ProcessId[],
  signal: NodeJS.Signals,
  limitMs: number,
): Promise<boolean> {
  const told = new Set<string>();
  const deadline = performance.now() + limitMs;
  for (;;) {
    const left = find();
    if (left.length === 0) return true;
    for (const { pid, start } of left) {
      if (told.has(`${pid}:${start}`)) continue;
      told.add(`${pid}:${start}`);
      send(pid, signal);
    }
    if (performance.now() >= deadline) return false;
    await Bun.sleep(20);
  }
}

function send(pid: number, signal: NodeJS.Signals): void {
  try {
    process.kill(pid, signal);
  } catch {
    // It ended by itself in the meantime.
  }
}

/** What tells this boot of the machine from every other. */
export function bootId(): string {
  return readFileSync("/proc/sys/kernel/random/boot_id", "utf8").trim();
}

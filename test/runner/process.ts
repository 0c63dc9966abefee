import { closeSync, mkdtempSync, openSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { ROOT } from "./root.ts";

/** Time between SIGTERM and SIGKILL, in which scripts/enclosed removes its cgroups and files. */
const GRACE_MS = 60_000;
/** The parent-death signal stops the job even if the runner is killed with SIGKILL. */
const ENCLOSED = ["setpriv", "--pdeathsig", "TERM", join(ROOT, "scripts/enclosed")];

/** Options of scripts/enclosed. */
interface Isolation {
  /** Restricts the network to a private loopback interface. */
  readonly offline: boolean;
}

export interface ProcessOptions {
  /** Receives standard output and standard error. */
  readonly logFile: string;
  /** Without isolation, the command only gets its own process group and temporary directory. */
  readonly isolation: Isolation | undefined;
  readonly signal: AbortSignal;
}

/** False without root and in restricted containers, where tests cannot leak namespaces, mounts or cgroups either. */
export function canIsolate(): boolean {
  if (process.getuid?.() !== 0) return false;
  return Bun.spawnSync([...ENCLOSED, "true"], { stdio: ["ignore", "ignore", "ignore"] }).success;
}

/** Runs a command, then removes its remaining processes and temporary files. Returns the exit status. */
export async function runProcess(command: readonly string[], options: ProcessOptions): Promise<number> {
  const { logFile, isolation, signal } = options;
  using cleanup = new DisposableStack();
  const log = cleanup.adopt(openSync(logFile, "a"), closeSync);
  const env = { ...process.env };
  if (isolation === undefined) {
    const directory = mkdtempSync(join(tmpdir(), "dn-"));
    cleanup.defer(() => rmSync(directory, { recursive: true, force: true }));
    env["TMPDIR"] = directory;
  }
  const argv = isolation === undefined ? [...command] : enclose(command, isolation);
  const child = Bun.spawn(argv, { cwd: ROOT, env, stdio: ["ignore", log, log], detached: true });
  const kill = (): void => signalGroup(child.pid, "SIGKILL");
  cleanup.defer(kill);
  const stop = (): void => {
    signalGroup(child.pid, "SIGTERM");
    cleanup.adopt(setTimeout(kill, GRACE_MS), clearTimeout);
  };
  signal.addEventListener("abort", stop);
  cleanup.defer(() => signal.removeEventListener("abort", stop));
  return await child.exited;
}

function enclose(command: readonly string[], { offline }: Isolation): string[] {
  return [...ENCLOSED, ...(offline ? ["--offline"] : []), ...command];
}

function signalGroup(leader: number, signal: NodeJS.Signals): void {
  try {
    process.kill(-leader, signal);
  } catch {
    // The group is already empty.
  }
}

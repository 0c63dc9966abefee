import { existsSync, mkdirSync, openSync } from "node:fs";
import { constants } from "node:os";
import { join } from "node:path";

/** Between asking a program to end and ending it, seconds: time to remove its control groups and files. */
const GRACE_SECONDS = 10;
const POLL_INTERVAL_MS = 100;
/** With a folder for temporary files of its own; told to end when we are killed. */
const ENCLOSED = ["setpriv", "--pdeathsig", "TERM", join(import.meta.dir, "../../scripts/enclosed")];
/** Elsewhere, without root or in a container that forbids it, tests can make no namespaces, mounts and control groups
 *  that could be left. */
const ENCLOSES =
  process.getuid?.() === 0 && Bun.spawnSync([...ENCLOSED, "true"], { stdio: ["ignore", "ignore", "ignore"] }).success;

export interface ClosedOptions {
  readonly cwd: string;
  /** For its temporary files. */
  readonly directory: string;
  /** A file for all that it prints; it goes to ours when absent. */
  readonly output?: string | undefined;
  readonly limitSeconds: number;
  /** A list in scripts/packages: the program finds no other Debian packages. */
  readonly only?: string | undefined;
  /** It gets a loopback of its own, so that it takes no port of another, and no other network. */
  readonly offline: boolean;
}

/** The signal by which the user has ended the run. */
let interrupted: "SIGHUP" | "SIGINT" | "SIGTERM" | undefined;
const running = new Set<() => void>();

for (const signal of ["SIGHUP", "SIGINT", "SIGTERM"] as const) {
  process.on(signal, () => {
    interrupted = signal;
    for (const end of running) end();
  });
}

/** How a run ends that a signal has ended; undefined when none has. */
export function interruption(): { readonly signal: string; readonly status: number } | undefined {
  if (interrupted === undefined) return undefined;
  return { signal: interrupted, status: 128 + constants.signals[interrupted] };
}

/** Runs a program so that all of it can be ended: when its time is over, when the user stops the run, and whatever it
 *  leaves behind. Tells how it ended, unless that was with status 0. */
export async function runClosed(command: readonly string[], options: ClosedOptions): Promise<string | undefined> {
  const { cwd, directory, output, limitSeconds, only, offline } = options;
  const temporary = join(directory, "tmp");
  mkdirSync(temporary, { recursive: true });
  const to = output === undefined ? "inherit" : openSync(output, "a");
  const limits = [...(offline ? ["--offline"] : []), ...(only === undefined ? [] : ["--only", only])];
  const enclosed = ENCLOSES ? [...ENCLOSED, ...limits] : [];
  const child = Bun.spawn([...enclosed, ...command], {
    cwd,
    env: ENCLOSES ? process.env : { ...process.env, TMPDIR: temporary },
    stdio: ["ignore", to, to],
    detached: true,
  });
  let ended: string | undefined;
  const end = (why: string): void => {
    ended ??= why;
    signalGroup(child.pid, "SIGTERM");
    setTimeout(() => signalGroup(child.pid, "SIGKILL"), GRACE_SECONDS * 1000).unref();
  };
  const interrupt = (): void => end("was interrupted");
  running.add(interrupt);
  const timer = setTimeout(() => end(`took longer than ${limitSeconds} s`), limitSeconds * 1000);
  await child.exited;
  clearTimeout(timer);
  running.delete(interrupt);
  signalGroup(child.pid, "SIGKILL");
  if (ended !== undefined) return ended;
  if (child.signalCode !== null) return `was ended by ${child.signalCode}`;
  return child.exitCode === 0 ? undefined : `ended with status ${child.exitCode}`;
}

function signalGroup(leader: number, signal: NodeJS.Signals): void {
  try {
    process.kill(-leader, signal);
  } catch {
    // Nobody of the group is left.
  }
}

/** Shows what a file has and gets, until `done`. */
export async function follow(path: string, done: Promise<unknown>): Promise<void> {
  let over = false;
  void done.finally(() => {
    over = true;
  });
  for (let shown = 0; ; ) {
    const last = over;
    const news = existsSync(path) ? await Bun.file(path).slice(shown).bytes() : new Uint8Array();
    process.stdout.write(news);
    shown += news.length;
    if (last) return;
    await Bun.sleep(POLL_INTERVAL_MS);
  }
}

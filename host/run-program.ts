import { type Clock, systemClock } from "../lib/clock.ts";
import { readStart } from "../lib/stream.ts";
import { withTimeLimit } from "../lib/time-limit.ts";

/** Exceeds the time that systemd allows for stopping and starting a unit, so that its own error is reported first. */
export const PROGRAM_TIMEOUT_MS = 240_000;
/** The status that timeout(1) uses. */
export const TIMEOUT_STATUS = 124;

export interface ProgramOptions {
  readonly env?: Record<string, string | undefined>;
  readonly timeoutMs?: number;
  readonly clock?: Clock;
}

/**
 * Runs a program and returns its exit status and error output. Kills the program at the deadline, which also applies if
 * a descendant keeps the error output open. Throws if the program cannot be started.
 */
export function runProgram(
  command: readonly string[],
  { env = process.env, timeoutMs = PROGRAM_TIMEOUT_MS, clock = systemClock }: ProgramOptions = {},
): Promise<{ readonly status: number; readonly stderr: string }> {
  const child = Bun.spawn([...command], { cwd: "/", env, stdio: ["ignore", "ignore", "pipe"] });
  const result = Promise.all([child.exited, readStart(child.stderr)]).then(([status, stderr]) => ({ status, stderr }));
  return withTimeLimit(timeoutMs, result, clock, async () => {
    child.kill("SIGKILL");
    child.unref();
    return { status: TIMEOUT_STATUS, stderr: `${command[0]} did not finish within ${timeoutMs / 1000} s` };
  });
}

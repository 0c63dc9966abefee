import { closeSync, openSync } from "node:fs";
import type { Kernel } from "../kernel/kernel.ts";

/** Starts a process that outlives this command in the namespace of `kernel`, and returns its PID. */
export function spawnDaemon(kernel: Kernel, command: string[], logFile: string, { cwd = "/", env = {} } = {}): number {
  const path = process.env["PATH"] ?? "/usr/sbin:/usr/bin:/sbin:/bin";
  const log = openSync(logFile, "a", 0o644);
  try {
    const child = kernel.enter(() =>
      Bun.spawn(command, { cwd, env: { PATH: path, ...env }, stdio: ["ignore", log, log], detached: true }),
    );
    child.unref();
    return child.pid;
  } finally {
    closeSync(log);
  }
}

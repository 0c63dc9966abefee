import type { Config } from "../../host/config.ts";
import { createJsonLog, type Log } from "../../lib/log.ts";

/** A log on standard output at the configured level. */
export function createDaemonLog({ log_level }: Config, component: string): Log {
  return createJsonLog(
    component,
    log_level,
    () => new Date(),
    (line) => void process.stdout.write(line),
  );
}

/** Resolves on SIGTERM or SIGINT. */
export function waitForShutdownSignal(): Promise<void> {
  return new Promise((end) => {
    process.once("SIGTERM", () => end());
    process.once("SIGINT", () => end());
  });
}

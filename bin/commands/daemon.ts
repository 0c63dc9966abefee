import { createJsonLog, type Log } from "../../lib/log.ts";
import type { App } from "../app.ts";

/** A log on standard output at the configured level. */
export function createDaemonLog(app: App, component: string): Log {
  const { log_level } = app.settings().config;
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

import { createJsonLog, type Log } from "../../lib/log.ts";
import type { Config } from "../config/config.ts";
import { isJournal, JOURNAL_PREFIXES } from "../host/systemd.ts";

/**
 * Creates a log on standard output at the configured level. If the output goes to the systemd journal, each line starts
 * with its priority.
 */
export function createDaemonLog(config: Config, component: string): Log {
  const hasPrefix = isJournal(1);
  return createJsonLog(
    component,
    () => config.log_level,
    () => new Date(),
    (line, level) => void process.stdout.write(hasPrefix ? JOURNAL_PREFIXES[level] + line : line),
  );
}

/** Resolves on SIGTERM or SIGINT. */
export function waitForShutdownSignal(): Promise<void> {
  return new Promise((end) => {
    process.once("SIGTERM", () => end());
    process.once("SIGINT", () => end());
  });
}

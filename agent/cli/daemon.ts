import { createJsonLog, type Log } from "../../lib/log.ts";
import { LOG_MESSAGES } from "../../lib/log-messages.ts";
import type { Config } from "../config/config.ts";
import { isJournal, JOURNAL_PREFIXES } from "../host/systemd.ts";
import { openNonBlockingOutput } from "./output.ts";

/** The runtime buffers without limit for a reader that has stalled. */
const MAX_UNWRITTEN_BYTES = 1 << 20;

export interface LogOutput {
  write(text: string, onDone: (error?: Error | null) => void): unknown;
}

/**
 * Creates a log on standard output at the configured level. If the output goes to the systemd journal, each line starts
 * with its priority. If the output is full, closed or stalled, lines are dropped and later counted in the log.
 */
export function createDaemonLog(
  config: Pick<Config, "log_level">,
  component: string,
  output: LogOutput = openNonBlockingOutput(),
): Log {
  const hasPrefix = isJournal(1);
  let unwrittenBytes = 0;
  let lostLines = 0;
  const write = (text: string): void => {
    if (unwrittenBytes > MAX_UNWRITTEN_BYTES) {
      lostLines += 1;
      return;
    }
    unwrittenBytes += text.length;
    output.write(text, (error) => {
      unwrittenBytes -= text.length;
      if (error) lostLines += 1;
      if (error || lostLines === 0 || unwrittenBytes > 0) return;
      const count = lostLines;
      lostLines = 0;
      log.error("log lines lost", { count });
    });
  };
  const log = createJsonLog(
    component,
    () => config.log_level,
    () => new Date(),
    (line, level) => write(hasPrefix ? JOURNAL_PREFIXES[level] + line : line),
    LOG_MESSAGES,
  );
  return log;
}

/** Resolves on SIGTERM or SIGINT. */
export function waitForShutdownSignal(): Promise<void> {
  return new Promise((end) => {
    process.once("SIGTERM", () => end());
    process.once("SIGINT", () => end());
  });
}

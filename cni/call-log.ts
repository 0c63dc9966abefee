import type { Clock } from "../lib/clock.ts";
import { hasErrno } from "../lib/error.ts";
import { createJsonLog } from "../lib/log.ts";
import type { Files } from "../lib/storage/files.ts";
import type { CniError } from "./error.ts";

/** Default for `dcosNet.logFile`. Mesos does not pass the operator's environment variables to plugins. */
export const DEFAULT_LOG_FILE = "/var/log/dcos-net/cni.log";

/** The log fields of one call. Fields that were still unknown when the call ended are omitted. */
export interface CallLine {
  readonly plugin: string;
  readonly via?: "server" | undefined;
  readonly verb: string | undefined;
  readonly container: string | undefined;
  readonly network: string | undefined;
  readonly ifname: string | undefined;
  readonly durationUs: number;
  /** Non-fatal problems. */
  readonly notes: readonly string[];
}

/** Maximum characters per field. Fields may contain another program's output or unvalidated environment variables. */
const TEXT_LIMIT = 2000;

/**
 * Appends the call's log line with a single write, creating the directory on demand. The log identifies containers, so
 * only root and the root group can read it. Throws if the file cannot be written.
 */
export function logCall(
  files: Files,
  clock: Pick<Clock, "now">,
  path: string,
  { notes, ...line }: CallLine,
  failure: CniError | undefined,
): void {
  const log = createJsonLog(
    "cni",
    "info",
    () => new Date(clock.now()),
    (text) => appendLine(files, path, text),
    { call: "CNI call completed" },
  );
  const fields = {
    ...line,
    verb: truncate(line.verb),
    container: truncate(line.container),
    ifname: truncate(line.ifname),
  };
  const truncatedNotes = notes.length === 0 ? undefined : notes.map((note) => note.slice(0, TEXT_LIMIT));
  if (failure === undefined) {
    log.info("call", { ...fields, outcome: "ok", notes: truncatedNotes });
    return;
  }
  const { code, message, details } = failure;
  log.error("call", {
    ...fields,
    outcome: "error",
    code,
    message: truncate(message),
    details: truncate(details),
    notes: truncatedNotes,
  });
}

function truncate(text: string | undefined): string | undefined {
  return text?.slice(0, TEXT_LIMIT);
}

function appendLine(files: Files, path: string, line: string): void {
  try {
    files.append(path, line, 0o640);
  } catch (error) {
    if (!hasErrno(error, "ENOENT")) throw error;
    files.makeDirectory(path.slice(0, Math.max(1, path.lastIndexOf("/"))), 0o750);
    files.append(path, line, 0o640);
  }
}

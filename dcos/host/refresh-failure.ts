import * as v from "valibot";
import { redactPasswords } from "../../lib/clients/ensemble-url.ts";
import { messageOf, NetError } from "../../lib/error.ts";
import type { Files } from "../../lib/storage/files.ts";
import { StateFile } from "../../lib/storage/state-file.ts";
import type { RefreshFailure } from "../agent/findings.ts";

/**
 * The path is fixed and in memory, because invalid settings or a full disk can be the failure. Every boot runs
 * `migrate refresh` again.
 */
export const REFRESH_FAILURE_FILE = "/run/dcos-net-refresh-failure.json";
const MAX_TEXT = 600;
const DEFAULT_REMEDY = "run `dcos-net migrate plan`, and fix the reported problem";
/** `status` shows the remedy, so "this command" would name the wrong command. */
const RERUN_ADVICE = /,? (?:and )?then (?:rerun this command(?: to resume)?|try again)/g;

/** The texts become part of a node fact, which allows only short, single-line text. */
function clean(text: string): string {
  return redactPasswords(text)
    .replace(/\p{Cc}+/gu, " ")
    .slice(0, MAX_TEXT)
    .toWellFormed();
}

const textSchema = v.pipe(v.string(), v.transform(clean));
const failureSchema = v.object({ cause: textSchema, remedy: textSchema, since: v.exactOptional(v.number()) });
const FORMAT = { schema: failureSchema, maxBytes: 1 << 14, layout: "line" } as const;

/** Runs a refresh and records its outcome for the agent, because systemd ignores the command's exit status. */
export async function recordRefresh(
  files: Files,
  refresh: () => Promise<void>,
  path = REFRESH_FAILURE_FILE,
): Promise<void> {
  try {
    await refresh();
  } catch (error) {
    const known = error instanceof NetError ? error : undefined;
    const failure: RefreshFailure = {
      cause: clean(known?.reason === undefined ? messageOf(error) : `cannot ${known.tried}: ${known.reason}`),
      remedy: clean(known?.remedy?.replace(RERUN_ADVICE, "") ?? DEFAULT_REMEDY),
      since: readRefreshFailure(files, path)?.since ?? Date.now(),
    };
    // A failure to write the record must not hide the original error.
    await new StateFile(files, path, FORMAT).writeDurably(failure).catch(() => {});
    throw error;
  }
  files.remove(path);
}

export function clearRefreshFailure(files: Files): void {
  files.remove(REFRESH_FAILURE_FILE);
}

/** Returns undefined unless the last refresh failed. */
export function readRefreshFailure(files: Files, path = REFRESH_FAILURE_FILE): RefreshFailure | undefined {
  const file = new StateFile(files, path, FORMAT);
  return file.tryRead((problem) => ({ cause: clean(`${path} is unreadable (${problem})`), remedy: DEFAULT_REMEDY }));
}

import { replaceOperatorFile } from "../../agent/host/operator-file.ts";
import type { Log } from "../../lib/log.ts";
import { replaceDurably } from "../../lib/storage/durable.ts";
import type { Files } from "../../lib/storage/files.ts";
import { formatJson } from "../../lib/storage/json-file.ts";
import { readContent, readJournal, tryParseObject } from "../journal.ts";

/** The release that a host returns to ignores the journal of that rollback. */
const JOURNAL_NAME = /^rollback(?:-to-[\d.]+)?\.json$/;

/** Restores the files that `dcos-net rollback` has changed. Later changes by the operator take precedence. */
export async function undoRollbacks(files: Files, stateDir: string, log: Log): Promise<void> {
  // The rollback to the oldest release was the last, and its journal has no version in its name.
  const names = files.list(stateDir).filter((name) => JOURNAL_NAME.test(name));
  for (const name of names.sort((a, b) => a.length - b.length || a.localeCompare(b)))
    await restoreJournal(files, `${stateDir}/${name}`, log);
}

async function restoreJournal(files: Files, journal: string, log: Log): Promise<void> {
  for (const { path, before, after } of readJournal(files, journal)?.edits.toReversed() ?? []) {
    const current = readContent(files, path);
    if (current === undefined || before?.equals(current)) continue;
    if (after.equals(current)) {
      if (before === undefined) files.remove(path);
      else await replaceOperatorFile(files, path, before);
      log.info("file restored after a rollback", { path });
    } else if (before !== undefined) {
      const original = `${path}.before-rollback`;
      await replaceDurably(files, original, before);
      const merged = mergeKeys(path, before, after, current);
      if (merged !== undefined) await replaceOperatorFile(files, path, merged);
      log.warn("file changed since the rollback", { path, remedy: `compare the file with ${original}` });
    }
  }
  files.remove(journal);
}

/** Restores each top-level key that is still as the rollback left it. Returns undefined if there is none. */
function mergeKeys(path: string, ...versions: [before: Buffer, after: Buffer, current: Buffer]): string | undefined {
  const [before, after, current] = versions.map((bytes) => tryParseObject(bytes, path));
  if (before === undefined || after === undefined || current === undefined) return undefined;
  const untouched = Object.keys({ ...before, ...after }).filter((key) => Bun.deepEquals(current[key], after[key]));
  const merged = { ...current, ...Object.fromEntries(untouched.map((key) => [key, before[key]])) };
  return Bun.deepEquals(merged, current) ? undefined : formatJson(merged);
}

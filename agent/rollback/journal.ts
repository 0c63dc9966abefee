import { accessSync, constants, realpathSync } from "node:fs";
import { dirname } from "node:path";
import * as v from "valibot";
import { messageOf, NetError } from "../../lib/error.ts";
import { parseFileContent } from "../../lib/formats/document.ts";
import { isObject } from "../../lib/formats/object.ts";
import type { Log } from "../../lib/log.ts";
import { isBefore, RELEASE_NAMES, type Release } from "../../lib/releases.ts";
import { replaceDurably } from "../../lib/storage/durable.ts";
import type { Files } from "../../lib/storage/files.ts";
import { formatJson } from "../../lib/storage/json-file.ts";
import { StateFile } from "../../lib/storage/state-file.ts";
import { replaceOperatorFile } from "../host/operator-file.ts";

// The journal holds the original content of each file that `dcos-net rollback` rewrote for an earlier release. That
// release ignores the journal, and the next newer agent restores the files.

const MAX_BYTES = 256 * 1024 * 1024;

/** One character per byte preserves files in any encoding, and keeps most of them readable. */
const ENCODING = "latin1";

const bytesSchema = v.pipe(
  v.string(),
  v.transform((text): Buffer => Buffer.from(text, ENCODING)),
);
const editSchema = v.object({ path: v.string(), before: v.optional(bytesSchema), after: bytesSchema });
const journalSchema = v.object({
  version: v.literal(1),
  release: v.picklist(RELEASE_NAMES),
  edits: v.array(editSchema),
});

/** `before` is undefined for a new file. */
export type FileEdit = v.InferOutput<typeof editSchema>;
type Journal = v.InferOutput<typeof journalSchema>;

/** An agent of 0.4.0 restores the files in `rollback.json` at its start, and would then reject the newer settings. */
function journalPath(stateDir: string, release: Release): string {
  return `${stateDir}/${isBefore(release, "0.4.0") ? "rollback" : `rollback-to-${release}`}.json`;
}

/** Returns the existing journals of rollbacks to earlier releases. The oldest target, which was the last, is first. */
function listJournals(files: Files, stateDir: string): string[] {
  const paths = new Set(RELEASE_NAMES.slice(0, -1).map((release) => journalPath(stateDir, release)));
  return [...paths].filter((path) => files.stat(path) !== undefined);
}

/** Returns the release for which the files were last converted. Throws a NetError `invalid` for a damaged journal. */
export function readPreparedRelease(files: Files, stateDir: string): Release | undefined {
  const [path] = listJournals(files, stateDir);
  return path === undefined ? undefined : readJournal(files, path)?.release;
}

function readJournal(files: Files, path: string): Journal | undefined {
  const file = new StateFile(files, path, { schema: journalSchema, maxBytes: MAX_BYTES });
  return file.read("compare your settings and task files with the copies in this file, then remove it");
}

/** Saves the originals, and checks that each file can be replaced. Call this before {@link applyEdit}. */
export async function recordEdits(
  files: Files,
  stateDir: string,
  release: Release,
  edits: readonly FileEdit[],
): Promise<void> {
  if (edits.length === 0) return;
  for (const { path } of edits.filter(({ before }) => before !== undefined)) {
    try {
      accessSync(dirname(realpathSync(path)), constants.W_OK);
    } catch (cause) {
      throw new NetError("permission", { tried: `change ${path}`, said: messageOf(cause), cause });
    }
  }
  const journal = journalPath(stateDir, release);
  const earlier = readJournal(files, journal)?.edits ?? [];
  const all = [...earlier, ...edits].map(({ path, before, after }) => ({
    path,
    before: before?.toString(ENCODING),
    after: after.toString(ENCODING),
  }));
  const content = Buffer.from(formatJson({ version: 1, release, edits: all }));
  await replaceDurably(files, journal, content);
}

export async function applyEdit(files: Files, { path, before, after }: FileEdit): Promise<void> {
  if (Bun.deepEquals(readContent(files, path), before)) return replaceOperatorFile(files, path, after);
  const remedy = "run the command again";
  throw new NetError("conflict", { tried: `change ${path}`, said: "another program changed the file", remedy });
}

/** Undoes the recorded edits and removes the journals. Later changes by the operator take precedence. */
export async function restoreFiles(files: Files, stateDir: string, log: Log): Promise<void> {
  for (const journal of listJournals(files, stateDir)) await restoreJournal(files, journal, log);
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
function mergeKeys(path: string, ...versions: [before: Buffer, after: Buffer, current: Buffer]): Buffer | undefined {
  const [before, after, current] = versions.map((bytes) => tryParseObject(bytes, path));
  if (before === undefined || after === undefined || current === undefined) return undefined;
  const untouched = Object.keys({ ...before, ...after }).filter((key) => Bun.deepEquals(current[key], after[key]));
  const merged = { ...current, ...Object.fromEntries(untouched.map((key) => [key, before[key]])) };
  return Bun.deepEquals(merged, current) ? undefined : Buffer.from(formatJson(merged));
}

/** Returns undefined unless the content is a JSON or YAML object, or is empty. */
export function tryParseObject(bytes: Buffer, path: string): Record<string, unknown> | undefined {
  for (const syntax of ["json", "yaml"] as const) {
    try {
      const value = parseFileContent(bytes, path, syntax) ?? {};
      return isObject(value) ? value : undefined;
    } catch (error) {
      if (!(error instanceof NetError)) throw error;
    }
  }
  return undefined;
}

export function readContent(files: Files, path: string): Buffer | undefined {
  const bytes = files.read(path, MAX_BYTES);
  return bytes && Buffer.from(bytes);
}

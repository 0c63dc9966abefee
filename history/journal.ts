import * as v from "valibot";
import { replaceOperatorFile } from "../agent/host/operator-file.ts";
import { NetError, tryOr } from "../lib/error.ts";
import { parseFileContent } from "../lib/formats/document.ts";
import { isObject } from "../lib/formats/object.ts";
import { replaceDurably } from "../lib/storage/durable.ts";
import type { Files } from "../lib/storage/files.ts";
import { formatJson } from "../lib/storage/json-file.ts";
import { StateFile } from "../lib/storage/state-file.ts";

// A journal holds two versions of each file that a migration or a rollback rewrites. It is saved before the first edit.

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
  /** The release that the files come from, or that they are for. Empty on a host that has run no agent. */
  release: v.string(),
  edits: v.array(editSchema),
});

/** `before` is undefined for a new file. */
export type FileEdit = v.InferOutput<typeof editSchema>;
export type Journal = Omit<v.InferOutput<typeof journalSchema>, "version">;

/** Throws a NetError `invalid` for a damaged journal. */
export function readJournal(files: Files, path: string): Journal | undefined {
  const file = new StateFile(files, path, { schema: journalSchema, maxBytes: MAX_BYTES });
  return file.read("compare your settings with the copies in this file, then remove it");
}

export async function writeJournal(files: Files, path: string, { release, edits }: Journal): Promise<void> {
  const encoded = edits.map(({ path, before, after }) => ({
    path,
    before: before?.toString(ENCODING),
    after: after.toString(ENCODING),
  }));
  await replaceDurably(files, path, formatJson({ version: 1, release, edits: encoded }));
}

/** Returns no edit if the file already has this content. */
export function planEdit(files: Files, path: string, content: string): FileEdit[] {
  const [before, after] = [readContent(files, path), Buffer.from(content)];
  return before?.equals(after) ? [] : [{ path, before, after }];
}

/** Can be repeated. Rejects with a NetError `conflict` if the file has neither version. */
export async function applyEdit(files: Files, { path, before, after }: FileEdit): Promise<void> {
  const current = readContent(files, path);
  if (current?.equals(after)) return;
  if (Bun.deepEquals(current, before)) return replaceOperatorFile(files, path, after);
  throw new NetError("conflict", { tried: `change ${path}`, reason: "another program changed the file" });
}

/** Returns undefined unless the content is a JSON or YAML object, or is empty. */
export function tryParseObject(bytes: Buffer | undefined, path: string): Record<string, unknown> | undefined {
  const parse = (syntax: "json" | "yaml") => tryOr(() => (bytes && parseFileContent(bytes, path, syntax)) ?? {}, null);
  const value = parse("json") ?? parse("yaml");
  return isObject(value) ? value : undefined;
}

export function readContent(files: Files, path: string): Buffer | undefined {
  const bytes = files.read(path, MAX_BYTES);
  return bytes && Buffer.from(bytes);
}

import { isObject } from "../../lib/formats/object.ts";
import { isBefore, type Release } from "../../lib/releases.ts";
import type { Files } from "../../lib/storage/files.ts";
import { formatJson } from "../../lib/storage/json-file.ts";
import type { Config } from "../config/config.ts";
import { isKey, type Schema } from "../config/schema.ts";
import { type FileEdit, readContent, tryParseObject } from "./journal.ts";

// Converts the operator's files for an earlier release. The result is always JSON, which is also valid YAML.

export interface PlannedEdit extends FileEdit {
  /** Describes each change, without values, because a value can be a password. */
  readonly changes: readonly string[];
  /** Set if a running agent would apply the edit at once, while it still enforces the policies. */
  readonly needsStoppedAgent?: boolean;
}

export type Content = Record<string, unknown>;

/** `convert` changes the content in place and describes its changes. A file that no release can parse is left alone. */
export function planEdit(
  files: Files,
  path: string,
  convert: (content: Content, text: string) => readonly string[],
): PlannedEdit[] {
  const before = readContent(files, path);
  const content = before === undefined ? {} : tryParseObject(before, path);
  if (content === undefined) return [];
  const changes = [...new Set(convert(content, before?.toString() ?? "{}"))];
  return changes.length === 0 ? [] : [{ path, before, after: Buffer.from(formatJson(content)), changes }];
}

/** The first release reads YAML only in task files. */
export function listSyntaxChanges(text: string, release: Release): string[] {
  try {
    if (isBefore(release, "a5a9f4e")) JSON.parse(text);
    return [];
  } catch {
    return ["convert to JSON"];
  }
}

/** Removes the settings that the release would reject, and sets `values`. */
export function convertSettings(
  schema: Schema,
  files: Files,
  path: string,
  release: Release,
  values: Partial<Config>,
): PlannedEdit[] {
  return planEdit(files, path, (content, text) => {
    const changes = listSyntaxChanges(text, release);
    for (const [key, value] of Object.entries({ ...content, ...values })) {
      if (!isKey(schema, key) || isBefore(release, schema[key].since)) {
        delete content[key];
        changes.push(`remove ${key}`);
        continue;
      }
      // Early releases accept fewer spellings, such as lists and `true` for "on", but all accept numbers as text.
      const needsPlainForm = isBefore(release, "0.3.0") && typeof schema[key].fallback === "string";
      const isDuration = schema[key].unit === "ms" && typeof value === "string" && /\D/.test(value);
      const wanted = needsPlainForm || isDuration ? schema[key].accept(value) : value;
      if (wanted !== content[key]) changes.push(`${key in values ? "set" : "reformat"} ${key}`);
      content[key] = wanted;
    }
    return changes;
  });
}

export function removeNewerKeys(content: Content, keys: Readonly<Record<string, Release>>, release: Release): string[] {
  const newer = Object.entries(keys).filter(([key, since]) => key in content && isBefore(release, since));
  for (const [key] of newer) delete content[key];
  return newer.map(([key]) => `remove ${key}`);
}

export function listObjects(list: unknown): Content[] {
  return Array.isArray(list) ? list.filter(isObject) : [];
}

import { readConfig } from "../../agent/config/config.ts";
import { editSettingsText, parseSettingsText } from "../../agent/config/settings-text.ts";
import type { App } from "../../agent/feature.ts";
import { followLink } from "../../agent/host/operator-file.ts";
import { tryOr } from "../../lib/error.ts";
import { syntaxForPath } from "../../lib/formats/document.ts";
import type { Files } from "../../lib/storage/files.ts";
import { readTextFile } from "./dcos-files.ts";
import { type Journal, readPermissions, type SettingValues, writeFile } from "./journal.ts";
import type { GivenSettings } from "./settings.ts";

/** Returns the settings in a JSON or YAML file, except those that the migration wrote. Throws if any is invalid. */
export function readOperatorSettings(
  { files, schema }: Pick<App, "files" | "schema">,
  path: string,
  journal: Journal | undefined,
): GivenSettings {
  const text = readTextFile(files, path);
  // Validate the file so that the result contains only known settings.
  readConfig(schema, { text, file: path, env: {} });
  return without(parseSettings(text, path), journal?.findDerived(path) ?? {});
}

/** Returns the file's settings without validating them. Throws if the file cannot be parsed. */
export function readSettingValues(files: Files, path: string): SettingValues {
  return parseSettings(readTextFile(files, path), path);
}

/** Returns true if the file does not contain exactly these settings. */
export function differsFromFile(files: Files, path: string, settings: GivenSettings): boolean {
  return !Bun.deepEquals(readSettingValues(files, path), settings);
}

/** Writes the settings, of which the migration derived the subset `derived`. Keeps the comments in a YAML file. */
export async function writeSettings(
  files: Files,
  journal: Journal,
  path: string,
  { settings, derived }: { readonly settings: GivenSettings; readonly derived: GivenSettings },
): Promise<void> {
  const target = followLink(path);
  const previous = journal.notes.derived ?? {};
  if (differsFromFile(files, path, settings)) {
    // Until the file is written, a changed setting has its previous value, which must still count as derived.
    await journal.note({ derived: { ...derived, ...previous } });
    const { mode = 0o644 } = readPermissions(target) ?? {};
    const text = formatSettings(readTextFile(files, path), path, settings);
    await journal.replace(target, text, hasPassword(settings) ? mode & 0o700 : mode);
  }
  if (!Bun.deepEquals(previous, derived)) await journal.note({ derived });
}

/** Removes the settings that the migration wrote. Restores the original file exactly if nothing else has changed. */
export async function restoreSettings(
  files: Files,
  journal: Journal,
  path: string,
  report: (text: string) => void,
): Promise<void> {
  const target = followLink(path);
  const [original, current] = [journal.original(target), readTextFile(files, target)];
  if (original === undefined || current === undefined || current === original) return;
  const { derived = {}, unverified = {} } = journal.notes;
  const present = tryOr(() => parseSettings(current, path), undefined);
  if (present === undefined) {
    await journal.backUp(target, report);
    return journal.revert(target);
  }
  const given = without(present, derived);
  const remaining = without(given, unverified);
  if (!Bun.deepEquals(given, remaining)) await journal.backUp(target, report);
  const mayHaveNewComments = syntaxForPath(path) === "yaml" && !journal.isUnedited(target);
  if (!mayHaveNewComments && Bun.deepEquals(remaining, parseSettings(original ?? undefined, path)))
    return journal.revert(target);
  await writeFile(files, target, formatSettings(current, path, remaining), readPermissions(target) ?? { mode: 0o600 });
  report(`kept the later changes to ${path}`);
}

function formatSettings(current: string | undefined, path: string, settings: GivenSettings): string {
  const removed = Object.keys(parseSettings(current, path)).map((key) => [key, undefined]);
  return editSettingsText(current, path, { ...Object.fromEntries(removed), ...settings });
}

/** Returns the settings that `removed` does not contain with the same value. */
function without(settings: SettingValues, removed: SettingValues): SettingValues {
  return Object.fromEntries(Object.entries(settings).filter(([key, value]) => removed[key] !== value));
}

/**
 * Returns true if a setting contains a URL with credentials. Without credentials, the settings file keeps its mode, so
 * that any user can run `dcos-net status`.
 */
function hasPassword(settings: GivenSettings): boolean {
  return Object.values(settings).some((value) => /^\w+:\/\/.*@/.test(String(value)));
}

function parseSettings(text: string | undefined, path: string): SettingValues {
  return parseSettingsText(text, path) as SettingValues;
}

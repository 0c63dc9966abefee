import { DCOS_EQUIVALENTS } from "../../lib/dcos/config.ts";
import { findClosestMatch } from "../../lib/text/nearest.ts";
import { CLUSTER_SETTINGS } from "./cluster.ts";
import { MIGRATION_SETTINGS } from "./dcos.ts";
import type { Setting, SettingGroup } from "./kinds.ts";
import { NODE_SETTINGS } from "./node.ts";
import type { RetiredSetting, RetiredSettings } from "./retired.ts";
import { TASKS_SETTINGS } from "./tasks.ts";

export const CORE_SETTINGS = { ...NODE_SETTINGS, ...CLUSTER_SETTINGS, ...TASKS_SETTINGS, ...MIGRATION_SETTINGS };

/** The definitions of all settings. Each feature adds the types of its `settings` by declaration merging. */
export interface Schema extends Readonly<typeof CORE_SETTINGS> {}

export type Key = keyof Schema;

/** The part of a feature that determines the schema. */
interface SettingsOwner {
  readonly settings?: SettingGroup;
  readonly retiredSettings?: RetiredSettings;
}

const retiredBySchema = new WeakMap<Schema, ReadonlyMap<string, RetiredSetting>>();

/** Combines the settings of the agent and its features. */
export function buildSchema(features: readonly SettingsOwner[]): Schema {
  const entries = [CORE_SETTINGS, ...features.map(({ settings = {} }) => settings)].flatMap(Object.entries);
  const retired = features.flatMap(({ retiredSettings = {} }) => Object.entries(retiredSettings));
  const seen = new Set<string>();
  for (const [key] of [...entries, ...retired]) {
    if (seen.has(key)) throw new Error(`the setting ${key} is declared twice`);
    seen.add(key);
  }
  const schema = Object.fromEntries(entries) as Schema;
  retiredBySchema.set(schema, new Map(retired));
  return schema;
}

export function listRetired(schema: Schema): ReadonlyMap<string, RetiredSetting> {
  return retiredBySchema.get(schema) ?? new Map();
}

export function listKeys(schema: Schema): Key[] {
  return Object.keys(schema) as Key[];
}

export function isKey(schema: Schema, word: string): word is Key {
  return Object.hasOwn(schema, word);
}

/** Returns a suffix for the error message about an unknown key. It is empty if no setting is similar or equivalent. */
export function suggestKey(schema: Schema, key: string): string {
  const { behavior, replacement } = listRetired(schema).get(key) ?? {};
  if (behavior !== undefined) return ` (it is retired: ${behavior}${replacement ? `; ${replacement}` : ""})`;
  const suggestion = DCOS_EQUIVALENTS.get(key.toLowerCase()) ?? findClosestMatch(key, listKeys(schema));
  return suggestion === undefined ? "" : `, did you mean "${suggestion}"?`;
}

/** Returns true if a running agent cannot change the setting from its `running` value to its `next` value. */
export function needsRestart(setting: Setting, running: object, next: object): boolean {
  return setting.reload !== "live" || setting.fixedPart?.(running) !== setting.fixedPart?.(next);
}

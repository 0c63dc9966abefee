import type { Settings } from "./config.ts";
import { findDcosModeConflict, isDcosMode } from "./dcos-mode.ts";
import type { InheritedValue, Setting } from "./kinds.ts";
import { type Key, listKeys, type Schema } from "./schema.ts";

/** The version that the releases eb7dac5 and a5a9f4e both report. */
export const FIRST_VERSION = "0.1.0";

export const THIRD_RELEASE = "0.3.0";

/** The origin of a value that is inherited from 0.1.0. */
export const INHERITED_ORIGIN = `release ${FIRST_VERSION}`;

/** Returns true if the value with this origin is inherited from any release. */
export function isInheritedOrigin(origin: string): boolean {
  return origin === INHERITED_ORIGIN || origin === `release ${THIRD_RELEASE}`;
}

/** Returns true if the setting exists only so that an upgraded host can keep its behavior. */
export function isForCompatibility({ inherited }: Setting): boolean {
  return inherited !== undefined && !inherited.isOrdinary;
}

export function listInheritedSettings(schema: Schema): (InheritedValue & { readonly key: Key })[] {
  return listKeys(schema).flatMap((key) => (schema[key].inherited ? { key, ...schema[key].inherited } : []));
}

/** Replaces built-in defaults with the values that a host inherits from `release`. */
export function withInheritedValues(settings: Settings, release: string | undefined): Settings {
  if (release !== FIRST_VERSION && release !== THIRD_RELEASE) return settings;
  const config = { ...settings.config };
  const origins = { ...settings.origins };
  for (const { key, value, alsoFrom } of listInheritedSettings(settings.schema)) {
    if (release !== FIRST_VERSION && release !== alsoFrom) continue;
    if (
      origins[key] !== "default" ||
      (isDcosMode(config) && findDcosModeConflict(settings.schema[key], value) !== undefined)
    )
      continue;
    Object.assign(config, { [key]: value });
    origins[key] = `release ${release}`;
  }
  return { ...settings, config, origins };
}

import { redactPasswords } from "../../lib/clients/ensemble-url.ts";
import type { Config, Settings } from "./config.ts";
import type { SettingValue } from "./kinds.ts";
import type { RunningSettings } from "./running-settings.ts";
import { type Key, listKeys, needsRestart, type Schema } from "./schema.ts";
import { CLUSTER_ORIGIN, isSetLocally } from "./scope.ts";

interface ValueWithOrigin {
  readonly value: SettingValue;
  readonly origin: string;
}

/** The agent's settings in the status file. Passwords are redacted, because all users can read the file. */
export interface SettingsStatus {
  /** The values in effect, except for built-in defaults. `local` is this node's value if the cluster overrides it. */
  readonly values: Readonly<Partial<Record<Key, ValueWithOrigin & { readonly local?: ValueWithOrigin }>>>;
  readonly pendingRestart: readonly Key[];
  /** The reason that the last reload was rejected. */
  readonly problem?: string;
}

export interface PendingChange {
  readonly key: Key;
  readonly running: SettingValue;
  readonly next: SettingValue;
  /**
   * The action that applies the change. `leader` means that this node is the leader, so reloading it changes the value
   * on all nodes. `config set` means that this node's value is ignored, and only that command changes the setting.
   */
  readonly appliedBy: "reload" | "restart" | "leader" | "config set";
}

/** Redacts the password in a URL such as `zk://user:…@host`, because output may be pasted into a bug report. */
export function withoutPassword(value: SettingValue): SettingValue {
  return typeof value === "string" ? redactPasswords(value) : value;
}

export function buildSettingsStatus(settings: RunningSettings): SettingsStatus {
  const { origins, local, pendingRestart, problem } = settings;
  const read = (from: Pick<Settings, "config" | "origins">, key: Key): ValueWithOrigin => ({
    value: withoutPassword(from.config[key]),
    origin: from.origins[key],
  });
  const entries = listKeys(local.schema)
    .filter((key) => origins[key] !== "default")
    .map((key) => {
      const isOverridden = origins[key] === CLUSTER_ORIGIN && local.origins[key] !== "default";
      return [key, { ...read(settings, key), ...(isOverridden && { local: read(local, key) }) }];
    });
  return { values: Object.fromEntries(entries), pendingRestart, ...(problem !== undefined && { problem }) };
}

/**
 * Adds the values that the running agent received from its command line and environment. A CLI command runs in a
 * separate process, so it can learn these values only from the status file.
 */
export function withAgentOverrides(settings: Settings, { values }: SettingsStatus): Settings {
  const config = { ...settings.config };
  const origins = { ...settings.origins };
  for (const key of listKeys(settings.schema)) {
    const entry = values[key]?.local ?? values[key];
    if (entry === undefined || !/^(?:--|DCOS_NET_)/.test(entry.origin) || origins[key] === entry.origin) continue;
    if (entry.origin.startsWith("DCOS_NET_DEFAULT_") && isSetLocally(settings, key)) continue;
    Object.assign(config, { [key]: entry.value });
    origins[key] = entry.origin;
  }
  return { ...settings, config, origins };
}

/** Returns all values that a running agent uses, without passwords. */
export function readRunningConfig(schema: Schema, { values }: SettingsStatus): Config {
  return Object.fromEntries(listKeys(schema).map((key) => [key, values[key]?.value ?? schema[key].fallback])) as Config;
}

/**
 * Lists the differences between a running agent's settings and the settings on disk. `effective` is `local` merged with
 * the cluster-wide values.
 */
export function findChanges(
  status: SettingsStatus,
  local: Settings,
  effective: Settings,
  isLeader: boolean,
): PendingChange[] {
  const { values } = status;
  const config = readRunningConfig(local.schema, status);
  return listKeys(local.schema).flatMap((key): PendingChange[] => {
    const running = config[key];
    if (local.schema[key].scope === "cluster" && effective.origins[key] === CLUSTER_ORIGIN) {
      const next = local.config[key];
      const loaded = values[key]?.local?.value;
      const isEdited = isSetLocally(local, key) ? next !== loaded : isLeader && loaded === running;
      return isEdited && next !== running
        ? [{ key, running, next, appliedBy: isLeader ? "leader" : "config set" }]
        : [];
    }
    const next = withoutPassword(effective.config[key]);
    if (next === running) return [];
    return [
      {
        key,
        running,
        next,
        appliedBy: needsRestart(local.schema[key], config, effective.config) ? "restart" : "reload",
      },
    ];
  });
}

import { NetError } from "../../lib/error.ts";
import type { Settings } from "./config.ts";
import type { SettingValue } from "./kinds.ts";
import { isKey, type Key, listKeys, type Schema, suggestKey } from "./schema.ts";

/** The origin of a value that comes from the cluster definition. */
export const CLUSTER_ORIGIN = "cluster";

export type Scope = "cluster" | "cluster-default" | "node";
/** The settings in the cluster definition. A newer release may have stored keys that this release does not know. */
export type ClusterValues = ReadonlyMap<string, SettingValue>;

/** Lists the settings that `config set` changes for the whole cluster. */
export function listClusterKeys(schema: Schema): Key[] {
  return listKeys(schema).filter((key) => schema[key].scope !== undefined && schema[key].managed === undefined);
}

/** Throws a NetError `invalid` unless `key` is a cluster-wide setting. */
export function requireClusterKey(schema: Schema, key: string, tried: string): Key {
  const managed = isKey(schema, key) ? schema[key].managed : undefined;
  if (managed !== undefined)
    throw new NetError("invalid", { tried, reason: `${key} is managed by ${managed.by}`, remedy: managed.remedy });
  if (isKey(schema, key) && schema[key].scope !== undefined) return key;
  const reason = isKey(schema, key)
    ? `${key} is a per-node setting, so you must run \`dcos-net config set\` on each node`
    : `unknown setting ${JSON.stringify(key)}${suggestKey(schema, key)}`;
  throw new NetError("invalid", {
    tried,
    reason,
    remedy: `the cluster-wide settings are ${listClusterKeys(schema).join(", ")}`,
  });
}

/** Returns true if the node's file, environment or command line sets the key. */
export function isSetLocally({ origins }: Pick<Settings, "origins">, key: Key): boolean {
  return origins[key] !== "default" && !origins[key].startsWith("DCOS_NET_DEFAULT_");
}

/** Returns true if a setting with this origin takes precedence over the configuration file. */
export function overridesFile(origin: string): boolean {
  return /^(?:--|DCOS_NET_(?!DEFAULT_))/.test(origin);
}

/** Merges the cluster's values into a node's settings. */
export function withClusterValues(local: Settings, values: ClusterValues): Settings {
  const config = { ...local.config };
  const origins = { ...local.origins };
  const { schema } = local;
  for (const key of listKeys(schema).filter((each) => schema[each].scope !== undefined)) {
    const value = schema[key].accept(values.get(key));
    if (value === undefined || (schema[key].scope === "cluster-default" && isSetLocally(local, key))) continue;
    Object.assign(config, { [key]: value });
    origins[key] = CLUSTER_ORIGIN;
  }
  return { ...local, config, origins };
}

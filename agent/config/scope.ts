import { NetError } from "../../lib/error.ts";
import { isKey, type Key, SCHEMA, type Settings, suggestKey } from "./config.ts";
import { isInheritedOrigin } from "./inherited.ts";

/** Settings that must match on all nodes. The cluster's value overrides a node's value. */
export const UNIFORM_KEYS = [
  "vxlan_vni",
  "vxlan_port",
  "l4lb_pool",
  "l4lb_pool6",
  "l4lb_label_ranges",
] as const satisfies readonly Key[];
export type UniformKey = (typeof UNIFORM_KEYS)[number];

/** Settings for which the cluster can provide a default. A node's value overrides the cluster's value. */
const CLUSTER_DEFAULT_KEYS: readonly Key[] = [
  "overlay_mtu",
  "dns_upstreams",
  "dns_forward_zones",
  "log_level",
  "network_pool",
  "vxlan_filter",
  "vxlan_extra_sources",
  "canary",
  "direct_routing",
];

export const CLUSTER_KEYS: readonly Key[] = [...UNIFORM_KEYS, ...CLUSTER_DEFAULT_KEYS];

/** Only `migrate finish` changes this cluster-wide setting, because the change requires checks of all DC/OS hosts. */
const PUBLISHER_KEY: Key = "dcos_publisher";

/** The origin of a value that comes from the cluster definition. */
export const CLUSTER_ORIGIN = "cluster";

export type Scope = "cluster" | "cluster-default" | "node";
export type SettingValue = string | number;
/** The settings in the cluster definition. A newer release may have stored keys that this release does not know. */
export type ClusterValues = ReadonlyMap<string, SettingValue>;

export function settingScope(key: Key): Scope {
  if (CLUSTER_DEFAULT_KEYS.includes(key)) return "cluster-default";
  return CLUSTER_KEYS.includes(key) || key === PUBLISHER_KEY ? "cluster" : "node";
}

/** Throws a NetError `invalid` unless `key` is a cluster-wide setting. */
export function requireClusterKey(key: string, tried: string): Key {
  if (key === PUBLISHER_KEY) {
    const remedy = "run `dcos-net migrate finish` or `dcos-net migrate finish --undo`";
    throw new NetError("invalid", { tried, said: `${key} is managed by the migration`, remedy });
  }
  if (isKey(key) && settingScope(key) !== "node") return key;
  const reason = isKey(key)
    ? `${key} is a per-node setting, so you must change it in each node's configuration file`
    : `unknown setting ${JSON.stringify(key)}${suggestKey(key)}`;
  throw new NetError("invalid", {
    tried,
    said: reason,
    remedy: `the cluster-wide settings are ${CLUSTER_KEYS.join(", ")}`,
  });
}

/** Returns true if the node's file, environment or command line sets the key. */
export function isSetLocally({ origins }: Pick<Settings, "origins">, key: Key): boolean {
  return (
    origins[key] !== "default" && !isInheritedOrigin(origins[key]) && !origins[key].startsWith("DCOS_NET_DEFAULT_")
  );
}

/** Merges the cluster's values into a node's settings. */
export function withClusterValues(local: Settings, values: ClusterValues): Settings {
  const config = { ...local.config };
  const origins = { ...local.origins };
  for (const key of [...CLUSTER_KEYS, PUBLISHER_KEY]) {
    const value = SCHEMA[key].accept(values.get(key));
    if (value === undefined || (settingScope(key) === "cluster-default" && isSetLocally(local, key))) continue;
    Object.assign(config, { [key]: value });
    origins[key] = CLUSTER_ORIGIN;
  }
  return { ...local, config, origins };
}

import { readClusterValues } from "../../agent/config/effective-settings.ts";
import { editSettingsText, type RawSettings } from "../../agent/config/settings-text.ts";
import { dcosRangesPath } from "../../cluster/state-paths.ts";
import { formatLiteralSecrets, literalSecretsPath } from "../../cluster/trust/literal-secrets.ts";
import { readSecret } from "../../cluster/trust/secret.ts";
import { isPassphrase } from "../../gossip/key.ts";
import { DCOS_VIP_POOL } from "../../lib/dcos/config.ts";
import { tryOr } from "../../lib/error.ts";
import { type FileEdit, planEdit, readContent, tryParseObject } from "../journal.ts";
import { ALL_SUBNETS, isObsoleteDefault, RETIRED_SETTINGS } from "../retired-settings.ts";
import type { MigrationHost } from "./host.ts";
import { FIRST_VERSION } from "./last-release.ts";

// Format 1, of release 0.6.0. The safe values are the defaults, and no host inherits the defaults of its first release.
// A host keeps its ranges, its key and the values that its operator has set.

export function planOneBehavior(host: MigrationHost, release: string | undefined): FileEdit[] {
  const { files, configFile, settings } = host;
  const { state_dir: stateDir, cluster_secret_file: secretFile } = settings.config;
  const content = readContent(files, configFile);
  const given = tryParseObject(content, configFile) ?? {};
  const changes = { ...listRetiredChanges(host, given), ...(release !== undefined && keepVipPool(host)) };
  // The agent reports a file that cannot be parsed.
  const edited = tryOr(() => editSettingsText(content, configFile, changes), undefined);
  const isStatic = release !== undefined && files.stat(settings.config.nodes_file) !== undefined && secretFile === "";
  return [
    ...keepLiteralSecrets(host, given, release),
    ...(isStatic ? planEdit(files, dcosRangesPath(stateDir), "") : []),
    ...(edited === undefined || Object.keys(changes).length === 0 ? [] : planEdit(files, configFile, edited)),
  ];
}

function listRetiredChanges({ settings }: MigrationHost, given: RawSettings): RawSettings {
  const removed = Object.keys(given).filter((key) => Object.hasOwn(RETIRED_SETTINGS, key));
  const joinDefaults = settings.config.join_defaults.split(",");
  const kept = joinDefaults.filter((entry) => !isObsoleteDefault(entry));
  const isOpen = settings.retired.some(({ key, isHarmless }) => key === "lan_access" && !isHarmless);
  return {
    ...Object.fromEntries(removed.map((key) => [key, undefined])),
    ...("join_defaults" in given && kept.length < joinDefaults.length && { join_defaults: kept.join(",") }),
    ...(isOpen && settings.config.migration_mode !== "dcos" && { lan_clients: ALL_SUBNETS }),
  };
}

/** Since 0.3.0, a leader stores the range for the whole cluster. */
function keepVipPool({ files, settings }: MigrationHost): RawSettings {
  const isKnown =
    settings.origins.l4lb_pool !== "default" || readClusterValues(files, settings.config).has("l4lb_pool");
  return isKnown ? {} : { l4lb_pool: DCOS_VIP_POOL };
}

/** In 0.1.0, and afterward with `secret_passphrase` off, the prefix `scrypt:` was an ordinary part of a secret. */
function keepLiteralSecrets(host: MigrationHost, given: RawSettings, release: string | undefined): FileEdit[] {
  const { files, env } = host;
  const { state_dir: stateDir, cluster_secret_file: primary, old_cluster_secret_file: old } = host.settings.config;
  const record = readContent(files, `${stateDir}/defaults-release`)?.toString();
  const isInherited = release === FIRST_VERSION || record?.startsWith(FIRST_VERSION) === true;
  const value = env["DCOS_NET_SECRET_PASSPHRASE"] ?? given["secret_passphrase"] ?? (isInherited ? "off" : "on");
  if (!/^(?:off|no|false)$/i.test(String(value).trim())) return [];
  const secrets = [primary, old].flatMap((path) => tryOr(() => [readSecret(files, path)], [])).filter(isPassphrase);
  return secrets.length === 0 ? [] : planEdit(files, literalSecretsPath(stateDir), formatLiteralSecrets(secrets));
}

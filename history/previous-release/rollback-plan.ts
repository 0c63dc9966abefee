import type { Host } from "../../agent/cleanup/host.ts";
import type { ManagedResource } from "../../agent/cleanup/resource.ts";
import { editSettingsText, parseSettingsText, type RawSettings } from "../../agent/config/settings-text.ts";
import { readDefinition } from "../../cluster/definition/file.ts";
import { bindingKind } from "../../cluster/definition/kinds/binding.ts";
import { dcosRangesPath } from "../../cluster/state-paths.ts";
import { literalSecretsPath } from "../../cluster/trust/literal-secrets.ts";
import { tryOr } from "../../lib/error.ts";
import { formatList } from "../../lib/log.ts";
import { type FileEdit, planEdit, readContent, readJournal, tryParseObject } from "../journal.ts";
import { migrationCopyPath } from "../migrations/migrate.ts";
import { listHostProtections } from "./host-protection.ts";

export interface RollbackHost extends Host {
  readonly configFile: string;
}

export interface RollbackPlan {
  /** The protections and functions that end. The operator must confirm them. */
  readonly losses: readonly string[];
  /** The reasons that the host or its containers would be cut off, each with its remedy. */
  readonly blockers: readonly string[];
  /** `changes` has no values, because a value can be a password. */
  readonly edits: readonly (FileEdit & { readonly changes: readonly string[] })[];
}

/** The values with which the previous release behaves like this one. */
const SAFE_VALUES: RawSettings = {
  change_majority: "required",
  dns_reverse_name: "instance",
  l7_application_ids: "marathon",
  l7_forwarded_headers: "trusted",
  l7_group_label: "optional",
};

const LOSSES: readonly string[] = [
  "one owner for each hostname, service port, virtual IP and task name, and the balancing of Compose replicas",
  "the host's protection: containers reach all its ports, it routes for other machines, and Mesos-DNS answers anyone",
  "Docker's default address for published ports, and the firewall plugin's restriction to published ports",
  "the tunnel for host ports, the redirect to HTTPS, the confinement of internal networks, and private label values",
];

/** Changes nothing. */
export function planRollback(host: RollbackHost): RollbackPlan {
  const { files, config, configFile } = host;
  const content = readContent(files, configFile);
  const present = parseSettingsText(content, configFile);
  const changes = Object.entries(listEarlierSettings(host)).filter(([key, value]) => present[key] !== value);
  const edited =
    changes.length === 0
      ? []
      : planEdit(files, configFile, editSettingsText(content, configFile, Object.fromEntries(changes)));
  const described = changes.map(([key, value]) => `${value === undefined ? "remove" : "set"} ${key}`);
  const bindings = [...tryOr(() => readDefinition(files, config.state_dir).list(bindingKind).keys().toArray(), [])];
  return {
    losses: [...LOSSES, ...(bindings.length > 0 ? [`Compose projects in bindings (${formatList(bindings)})`] : [])],
    blockers: listBlockers(host),
    edits: edited.map((edit) => ({ ...edit, changes: described })),
  };
}

/** Lists the objects that the previous release would neither maintain nor remove, in removal order. */
export function listNewResources(host: Host): ManagedResource[] {
  return listHostProtections(host);
}

/** An upgraded host gets back the values that its migration has changed. Any other host stays as safe as it is. */
function listEarlierSettings({ files, config, configFile }: RollbackHost): RawSettings {
  const copy = readJournal(files, migrationCopyPath(config.state_dir, 1));
  const edit = copy?.edits.find(({ path }) => path === configFile);
  const [before = {}, after = {}, present = {}] = [edit?.before, edit?.after, readContent(files, configFile)].map(
    (bytes) => tryParseObject(bytes, configFile),
  );
  const isUntouched = (key: string): boolean => Bun.deepEquals(present[key], after[key]);
  const migrated = Object.keys({ ...before, ...after }).filter((key) => !Bun.deepEquals(before[key], after[key]));
  const restored = Object.fromEntries(migrated.filter(isUntouched).map((key) => [key, before[key]]));
  const isLiteral = files.stat(literalSecretsPath(config.state_dir)) !== undefined;
  const safe = {
    ...SAFE_VALUES,
    ...(config.migration_mode !== "dcos" && { lan_access: "closed" }),
    ...(config.cluster_secret_file === "" && { l4lb_pool: config.l4lb_pool }),
  };
  return { ...(!copy?.release && safe), ...restored, ...(isLiteral && { secret_passphrase: "off" }) };
}

function listBlockers({ files, config }: RollbackHost): string[] {
  const { nodes_file: path, cluster_secret_file: secretFile, state_dir: stateDir } = config;
  const nodes = secretFile === "" && readContent(files, path);
  if (!nodes || files.stat(dcosRangesPath(stateDir)) !== undefined) return [];
  const missing = ["overlays", "vtep_subnet"].filter((key) => tryParseObject(nodes, path)?.[key] === undefined);
  return missing.map((key) => `the default of ${key} is another range; write the current value into ${path}`);
}

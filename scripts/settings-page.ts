import { CLUSTER_SETTINGS } from "../agent/config/cluster.ts";
import { MIGRATION_SETTINGS } from "../agent/config/dcos.ts";
import type { Setting, SettingValue } from "../agent/config/kinds.ts";
import type { Key } from "../agent/config/schema.ts";
import { TASKS_SETTINGS } from "../agent/config/tasks.ts";
import { FEATURES, KEYS, SCHEMA } from "../cli/features.ts";
import { PRESETS, type Preset } from "../cli/membership/presets.ts";
import { RETIRED_SETTINGS } from "../history/retired-settings.ts";
import { groupBySection } from "./feature-sections.ts";
import { formatCode, formatDescription, formatTable, GENERATED_NOTICE } from "./markdown.ts";

const INTRODUCTION = `# Settings

${GENERATED_NOTICE}

Use this page to look up a setting. [Configuration](configuration.md) explains where to put settings and how to change
them. Each setting has an environment variable, such as \`DCOS_NET_RUN_DIR\` for \`run_dir\`. A blank default is an
empty value, which disables the feature unless noted otherwise. "DC/OS mode" means that \`migration_mode\` is \`dcos\`.

| Changed by | Meaning |
|---|---|
| restart | \`dcos-net config set\` changes one node, and restarts its agent. |
| reload | \`dcos-net config set\` changes one node without a restart. |
| cluster or reload | \`dcos-net config set\` changes the value on all nodes that do not set it themselves. |
| cluster | \`dcos-net config set\` changes the value on all nodes, and no node can override it. |
`;

const PRESETS_INTRODUCTION = `## Presets

\`dcos-net init --preset NAME\` writes these values. \`{address}\` stands for the host's address.
`;

const RETIRED_INTRODUCTION = `## Retired keys

The agent ignores these keys, and removes them from its file when it is upgraded. If a file still has a value that asks
for another behavior, \`status\` shows a notice.
`;

/** Renders docs/reference/settings.md from the declarations of the settings and presets. */
export function settingsPage(): string {
  const groups = [
    CLUSTER_SETTINGS,
    TASKS_SETTINGS,
    MIGRATION_SETTINGS,
    ...FEATURES.map(({ settings }) => settings ?? {}),
  ];
  const sections = groupBySection(({ settings = {} }) => listKeysOf(settings), {
    // This section takes all remaining keys, so that no setting can be missing from the page.
    Node: listKeysOf(SCHEMA).filter((key) => !groups.some((group) => key in group)),
    Cluster: listKeysOf(CLUSTER_SETTINGS),
    "Containers and tasks": listKeysOf(TASKS_SETTINGS),
    "DC/OS hosts": listKeysOf(MIGRATION_SETTINGS),
  });
  return [
    INTRODUCTION,
    ...sections.map(([title, keys]) => `## ${title}\n\n${formatSettings(keys)}`),
    PRESETS_INTRODUCTION,
    formatPresets(),
    RETIRED_INTRODUCTION,
    formatRetired(),
  ].join("\n");
}

function listKeysOf(group: object): Key[] {
  return KEYS.filter((key) => key in group);
}

function formatSettings(keys: readonly Key[]): string {
  const rows = keys.toSorted().map((key) => {
    const setting: Setting = SCHEMA[key];
    const description = `${formatDescription(`the setting ${key}`, setting.doc)}${describeDcosMode(setting)}`;
    return [
      formatCode(key),
      formatValue(setting.fallback),
      describeValues(setting),
      describeChange(setting),
      description,
    ];
  });
  return formatTable(["Setting", "Default", "Values", "Changed by", "Description"], rows);
}

function formatValue(value: SettingValue): string {
  return value === "" ? "" : formatCode(value);
}

/** Shortens the type, which is worded for error messages. */
function describeValues({ type, unit }: Setting): string {
  const choices = /^one of ([^(]*)/.exec(type)?.[1];
  if (choices !== undefined) return choices.trim().split(", ").map(formatCode).join(", ");
  const suffix = unit === "ms" || unit === "bytes" ? ` ${unit}` : "";
  return type.replace(/^whole number from (\d+ to \d+)/, `$1${suffix}`).replace(/ of at most \d+ characters/, "");
}

function describeChange({ managed, scope, reload }: Setting): string {
  if (managed !== undefined) return managed.by;
  if (scope !== undefined) return scope === "cluster" ? "cluster" : "cluster or reload";
  return reload === "live" ? "reload" : "restart";
}

function describeDcosMode({ inDcosMode }: Setting): string {
  if (inDcosMode === undefined) return "";
  return ` DC/OS mode: only ${inDcosMode.values.map((value) => formatValue(value) || "empty").join(", ")}.`;
}

function formatPresets(): string {
  const presets: [string, Preset][] = Object.entries(PRESETS);
  const describe = (key: Key, { master, everyNode }: Preset): string => {
    if (master[key] !== undefined) return `${formatCode(String(master[key]))} (first node only)`;
    return everyNode[key] === undefined ? "" : formatCode(String(everyNode[key]));
  };
  const rows = KEYS.toSorted()
    .filter((key) => presets.some(([, preset]) => describe(key, preset) !== ""))
    .map((key) => [formatCode(key), ...presets.map(([, preset]) => describe(key, preset))]);
  return formatTable(["Setting", ...presets.map(([name]) => formatCode(name))], rows);
}

function formatRetired(): string {
  const rows = Object.entries(RETIRED_SETTINGS).map(([key, { behavior, replacement }]) => [
    formatCode(key),
    ...[behavior, replacement].map((text) => (text ? formatDescription(key, `${capitalize(text)}.`) : "")),
  ]);
  return formatTable(["Key", "Behavior", "If you need another behavior"], rows);
}

/** A setting's name keeps its case. */
function capitalize(text: string): string {
  return text.replace(/^[a-z](?![\w]*_)/, (first) => first.toUpperCase());
}

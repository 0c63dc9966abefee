import type { Command } from "commander";
import { queryAgent, type WriteOptions, withApi } from "../../agent/cli/api-option.ts";
import { EXIT } from "../../agent/cli/app.ts";
import { UsageError } from "../../agent/cli/checked.ts";
import { show } from "../../agent/cli/output.ts";
import type { SettingValue } from "../../agent/config/kinds.ts";
import { judgeRetired } from "../../agent/config/retired.ts";
import { isKey, listRetired } from "../../agent/config/schema.ts";
import { listClusterKeys } from "../../agent/config/scope.ts";
import type { App } from "../../agent/feature.ts";
import type { SettingChange } from "../../agent/http/settings.ts";
import { NetError } from "../../lib/error.ts";
import { formatList } from "../../lib/log.ts";
import { SCHEMA } from "../features.ts";
import type { NodeChange } from "../settings/change.ts";

interface Options extends WriteOptions {
  readonly local?: boolean;
}

/** A key and its new value. Undefined restores the default. */
type Assignment = readonly [key: string, value: string | undefined];

const AFTER_HELP = `
A cluster-wide setting changes on all nodes; \`dcos-net config explain KEY\` shows a setting's scope.
Any other setting changes in this node's file. The command then reloads or restarts the agent, and
undoes the change if the agent fails or reports a new problem. Container traffic continues.`;

const PENDING_REASONS: Readonly<Record<NonNullable<NodeChange["pending"]>["reason"], string>> = {
  "agent-stopped": "The agent is not running, and will read the file when it starts",
  "manual-restart": "The agent needs a restart, but belongs to a terminal or another supervisor",
  "invalid-settings": "The agent keeps its current settings, because other settings are invalid",
};

export function addConfigSet(config: Command, app: App): void {
  withChangeOptions(config.command("set"))
    .description("change a setting and apply it")
    .argument("[value...]", "the new value, followed by any further KEY VALUE pairs; KEY=VALUE also works")
    .action((key: string, rest: string[], options: Options) => change(app, parseAssignments([key, ...rest]), options));
  withChangeOptions(config.command("unset"))
    .description("restore the default of a setting and apply it")
    .argument("[keys...]", "further keys")
    .action((key: string, rest: string[], options: Options) =>
      change(
        app,
        [key, ...rest].map((each) => [each, undefined]),
        options,
      ),
    );
}

function withChangeOptions(command: Command): Command {
  return withApi(command)
    .argument("<key>", "a key that `config show` lists")
    .option("--local", "change a cluster-wide setting only in this node's file")
    .option("--dry-run", "check the change without making it")
    .option("--force", "make the change despite a conflict, a risk, a new problem or a missing majority")
    .addHelpText("after", AFTER_HELP);
}

function parseAssignments([word, ...rest]: readonly string[]): Assignment[] {
  if (word === undefined) return [];
  const [key = "", inline] = word.split(/=(.*)/s, 2);
  if (inline !== undefined) return [[key, inline], ...parseAssignments(rest)];
  if (rest.length > 0) return [[key, rest[0]], ...parseAssignments(rest.slice(1))];
  const reason = isKey(SCHEMA, key) ? `${key} has no value` : "the last argument is not part of a KEY VALUE pair";
  throw usageError(reason, "separate the entries of a list with commas, and quote a value that contains spaces");
}

function usageError(reason: string, remedy: string): UsageError {
  return new UsageError("invalid", { tried: "change the settings", reason, remedy });
}

/** Omits the retired keys that ask for what the product does anyway, so that a set-up script can keep setting them. */
function omitFulfilled(app: App, assignments: readonly Assignment[]): Assignment[] {
  const present = app.inspectSettings().retired.map(({ key }) => key);
  return assignments.filter(([key, value]) => {
    const setting = listRetired(SCHEMA).get(key);
    if (setting === undefined || (value === undefined && present.includes(key))) return true;
    const { isHarmless, explanation } = judgeRetired(setting, key, value, "");
    if (value !== undefined && !isHarmless) throw usageError(explanation, "nothing was changed");
    app.out.note(explanation);
    return false;
  });
}

async function change(app: App, given: readonly Assignment[], options: Options): Promise<void> {
  const assignments = omitFulfilled(app, given);
  if (assignments.length === 0) return show(app.out, options.json === true, { changes: [] }, () => []);
  const keys = assignments.map(([key]) => key);
  const repeated = keys.find((key, index) => keys.indexOf(key) !== index);
  if (repeated !== undefined) throw usageError(`${repeated} is given twice`, "give each setting once");
  const shared = options.local ? undefined : assignments.find(([key]) => isKey(SCHEMA, key) && SCHEMA[key].scope);
  if (shared === undefined) return changeNode(app, assignments, options);
  if (assignments.length === 1) return changeCluster(app, shared, options);
  const remedy = "change it with a separate command, or pass --local to change it only on this node";
  throw usageError(`${shared[0]} is a cluster-wide setting, which cannot change together with others`, remedy);
}

async function changeCluster(app: App, [key, value]: Assignment, options: Options): Promise<void> {
  const managed = isKey(SCHEMA, key) ? SCHEMA[key].managed : undefined;
  if (managed !== undefined) throw usageError(`${key} is managed by ${managed.by}`, managed.remedy);
  const { dryRun, force } = options;
  const request = { action: value === undefined ? "unset" : "set", key, value, dryRun, force };
  const hasLocalValue = isKey(SCHEMA, key) && SCHEMA[key].scope === "cluster-default";
  const localHint = "To change only this node, add --local.";
  const result = (await queryAgent(app, options, "/v1/settings", request).catch((error: unknown) => {
    const isUnavailable = error instanceof NetError && error.code === "unavailable";
    if (isUnavailable && hasLocalValue && options.json !== true) app.out.note(localHint);
    throw error;
  })) as SettingChange;
  show(app.out, options.json === true, result, formatChange);
  const { overriddenOn, receipt } = result;
  if (receipt?.storedOn.length === overriddenOn.length && value !== undefined) app.exitCode = EXIT.bad;
  else if (options.json !== true && hasLocalValue) app.out.note(`This is the value for all nodes. ${localHint}`);
}

async function changeNode(app: App, assignments: readonly Assignment[], options: Options): Promise<void> {
  if (options.api !== undefined) {
    const reason = `--api can change only the cluster's value of ${listClusterKeys(SCHEMA).join(", ")}`;
    throw usageError(reason, "to change a node's own setting, run the command on that node without --api");
  }
  const { changeNodeSettings } = await import("../settings/change.ts");
  const result = await changeNodeSettings(app, Object.fromEntries(assignments), options);
  show(app.out, options.json === true, result, formatNodeChange);
  if (result.pending?.reason === "invalid-settings") app.exitCode = EXIT.bad;
}

function formatValue(value: SettingValue): SettingValue {
  return value === "" ? "(empty)" : value;
}

function formatNodeChange({ file, dryRun, changes, isFileChanged, appliedBy, pending }: NodeChange): string[] {
  const [changed, removed] = dryRun ? ["would change", "would remove"] : ["changed", "removed"];
  const lines = changes.map(({ key, before, value }) => {
    if (before === undefined || value === undefined) return `${removed} the unknown setting ${key}`;
    if (before !== value) return `${changed} ${key} from ${formatValue(before)} to ${formatValue(value)} on this node`;
    return `${key} is ${isFileChanged ? "" : "already "}${formatValue(value)} on this node`;
  });
  if (isFileChanged) lines.push(`${dryRun ? "Would update" : "Updated"} ${file}.`);
  if (appliedBy !== "nothing")
    lines.push(dryRun ? `Would ${appliedBy} the agent.` : `The agent has ${appliedBy}ed and uses these settings.`);
  if (pending !== undefined) lines.push(`${PENDING_REASONS[pending.reason]}; ${pending.remedy}.`);
  return lines;
}

function formatChange({ key, before, value, dryRun, overriddenOn, restartOn, pendingOn }: SettingChange): string[] {
  const listNodes = (text: string, names: readonly string[]) =>
    names.length === 0 ? [] : [`${text}: ${formatList(names)}`];
  const [from, to] = [before, value].map(formatValue);
  const isOverridden = overriddenOn.length > 0;
  return [
    before === value
      ? `${isOverridden ? "the cluster-wide value of " : ""}${key} is already ${to}`
      : `${dryRun ? "would change" : "changed"} ${key} from ${from} to ${to}`,
    ...listNodes("These nodes keep the value from their own configuration", overriddenOn),
    ...(isOverridden ? [`To apply the value there, run \`dcos-net config unset ${key} --local\` on each.`] : []),
    ...listNodes("These nodes need an agent restart to apply the value", restartOn),
    ...listNodes("These nodes have not stored the change yet, and will do so automatically", pendingOn),
    ...(["vxlan_port", "vxlan_vni"].includes(key) && before !== value && pendingOn.length > 0
      ? ["The containers on those nodes are disconnected for as long as their agent is unreachable."]
      : []),
    ...(key === "vxlan_port" && before !== value ? [`Firewalls between the hosts must allow UDP port ${value}.`] : []),
  ];
}

import { findConfigFile } from "../../agent/cli/app.ts";
import { UsageError } from "../../agent/cli/checked.ts";
import { describeType, inspectConfig, type Settings } from "../../agent/config/config.ts";
import { readConfigSources } from "../../agent/config/config-sources.ts";
import { readEffectiveSettings } from "../../agent/config/effective-settings.ts";
import type { SettingValue } from "../../agent/config/kinds.ts";
import { isKey, type Key, type Schema, suggestKey } from "../../agent/config/schema.ts";
import { overridesFile } from "../../agent/config/scope.ts";
import { withAgentOverrides, withoutPassword } from "../../agent/config/settings-status.ts";
import { editSettingsText, parseSettingsText, type RawSettings } from "../../agent/config/settings-text.ts";
import type { App } from "../../agent/feature.ts";
import { followLink } from "../../agent/host/operator-file.ts";
import { readStatus } from "../../agent/status/status-file.ts";
import { redactPasswords } from "../../lib/clients/ensemble-url.ts";
import { NetError, tryOr } from "../../lib/error.ts";
import { findLaunchConfig } from "../membership/launch.ts";
import type { LocalAgent } from "./agent.ts";
import { type CheckReport, checkTaskFiles, isStaticCluster, runAgentChecks } from "./check.ts";

/** The new value of each setting, in any spelling that the file accepts. Undefined removes the key from the file. */
export type NodeChanges = Readonly<Record<string, SettingValue | readonly string[] | undefined>>;

/** A validated change of the settings file. */
export interface ChangePlan {
  readonly file: string;
  /** Undefined if the file does not exist. */
  readonly original: Uint8Array | string | undefined;
  /** Undefined if the file already has these values. */
  readonly edited: string | undefined;
  readonly values: Readonly<Record<string, SettingValue | undefined>>;
  /** The requested keys, except for unknown keys that are removed. */
  readonly keys: readonly Key[];
  /** The effective settings of the two versions of the file. */
  readonly before: Settings;
  readonly after: Settings;
  /** The errors that the file had before and still has. The agent accepts no settings until they are corrected. */
  readonly problems: readonly string[];
  readonly warnings: readonly string[];
  /** True if the agent would reject the original file. */
  readonly wasInvalid: boolean;
}

/** Validates a change and computes the new file. Throws a NetError if the change is refused. Writes nothing. */
export async function planChange(
  app: App,
  changes: NodeChanges,
  agent: LocalAgent | undefined,
  force: boolean,
): Promise<ChangePlan> {
  const { schema } = app;
  const tried = describeChange(changes);
  const file = findConfigFile(app);
  requireSameFile(file, agent, tried);
  const { text: original } = readConfigSources(app.configFile, app.env);
  const present = parseSettingsText(original, file);
  const values = Object.fromEntries(
    Object.keys(changes).map((key) => [key, parseValue(schema, key, changes, present)]),
  );
  const keys = Object.keys(values).filter((key) => isKey(schema, key));
  const isWritten = ([key, value]: [string, SettingValue | undefined]): boolean =>
    value === undefined
      ? !Object.hasOwn(present, key)
      : isKey(schema, key) && schema[key].accept(present[key]) === value;
  const edited = Object.entries(values).every(isWritten) ? undefined : editSettingsText(original, file, values);

  const [localBefore, local] = [load(app, agent, original, file), load(app, agent, edited ?? original, file)];
  const [before, after] = [withClusterSettings(app, localBefore), withClusterSettings(app, local)];
  // A host that has never been set up has no identity or state to lose.
  const isInUse = !isStaticCluster(before) || readStatus(app.files, before.config.run_dir) !== undefined;
  const objections = keys.flatMap((key) => {
    const isChanged = localBefore.config[key] !== local.config[key];
    if (values[key] !== undefined) requireNodeScope(local, key, tried);
    return findObjection(local, key, isChanged && isInUse) ?? [];
  });
  if (objections.length > 0 && !force) {
    const remedy = "to change the file anyway, pass --force";
    throw new NetError("conflict", { tried, reason: objections.join("; "), remedy });
  }

  const [known, found] = [await check(app, localBefore), await check(app, local)];
  const added = listNew(known.problems, found.problems);
  if (added.length > 0)
    throw new UsageError("invalid", { tried, reason: added.join("; "), remedy: "nothing was changed" });
  const warnings = [...objections, ...listNew(known.warnings, found.warnings)];
  const wasInvalid = known.problems.length > 0;
  return { file, original, edited, values, keys, before, after, problems: found.problems, warnings, wasInvalid };
}

/** Names the change for an error message, without values, because a value can contain a password. */
export function describeChange(changes: NodeChanges): string {
  const verb = Object.values(changes).every((value) => value === undefined) ? "unset" : "set";
  return `${verb} ${Object.keys(changes).join(", ")}`;
}

function requireSameFile(file: string, agent: LocalAgent | undefined, tried: string): void {
  const used = agent?.launch && findLaunchConfig(agent.launch);
  if (used === undefined || followLink(used) === followLink(file)) return;
  const reason = `the running agent reads ${used}, not ${file}`;
  throw new NetError("conflict", { tried, reason, remedy: `pass --config ${used}` });
}

function parseValue(schema: Schema, key: string, changes: NodeChanges, present: RawSettings): SettingValue | undefined {
  const given = changes[key];
  const tried = describeChange({ [key]: given });
  // Removing an unknown key repairs the file.
  if (given === undefined && (isKey(schema, key) || Object.hasOwn(present, key))) return undefined;
  if (!isKey(schema, key)) {
    const remedy = "run `dcos-net config show` to list the settings";
    throw new UsageError("invalid", { tried, reason: `unknown setting${suggestKey(schema, key)}`, remedy });
  }
  const list = typeof given === "string" && given.startsWith("[") ? tryOr(() => JSON.parse(given), given) : given;
  const value = schema[key].accept(list) ?? schema[key].accept(given);
  if (value !== undefined) return value;
  const shown = redactPasswords(JSON.stringify(given)).slice(0, 80);
  const reason = `the value must be ${describeType(schema[key])}, not ${shown}`;
  throw new UsageError("invalid", { tried, reason, remedy: `see \`dcos-net config explain ${key}\`` });
}

/** Reads the file as the agent would, with the agent's environment and options. */
function load(app: App, agent: LocalAgent | undefined, text: ChangePlan["original"], file: string): Settings {
  const loaded = inspectConfig(app.schema, { text, file, env: { ...app.env, ...agent?.launch?.env } });
  const running = agent?.status?.settings;
  return running === undefined ? loaded : withAgentOverrides(loaded, running);
}

function withClusterSettings({ files }: App, local: Settings): Settings {
  return isStaticCluster(local) ? local : readEffectiveSettings(files, local);
}

function requireNodeScope(local: Settings, key: Key, tried: string): void {
  const { scope, managed } = local.schema[key];
  if (managed !== undefined)
    throw new UsageError("invalid", { tried, reason: `${key} is managed by ${managed.by}`, remedy: managed.remedy });
  if (scope !== "cluster" || isStaticCluster(local)) return;
  const remedy = `change it for the whole cluster: \`dcos-net config set ${key} VALUE\``;
  throw new UsageError("invalid", { tried: `${tried} on this node`, reason: `${key} must match on all nodes`, remedy });
}

/** Returns the reason why the change needs `--force`, if it does. */
function findObjection(local: Settings, key: Key, affectsState: boolean): string | undefined {
  const origin = local.origins[key];
  if (overridesFile(origin)) {
    const source = origin.startsWith("--") ? "the agent's option" : "the environment variable";
    return `${source} ${origin} overrides the file, so ${key} stays ${JSON.stringify(withoutPassword(local.config[key]))}`;
  }
  const { hazard, scope } = local.schema[key];
  if (!affectsState) return undefined;
  if (scope === "cluster" && !isStaticCluster(local) && local.config.role === "master")
    return `if this master leads the cluster, removing its ${key} can change the value on all nodes`;
  return hazard && `changing ${key} ${hazard}`;
}

/** Also checks invalid settings, so that a repair does not take the blame for an error that they concealed. */
async function check(app: App, local: Settings): Promise<CheckReport> {
  const { problems, warnings } = await runAgentChecks(app, local);
  const tasks = checkTaskFiles(app, local);
  return {
    problems: [...local.problems, ...problems].map(redactPasswords),
    warnings: [...local.warnings, ...warnings, ...tasks.problems, ...tasks.warnings].map(redactPasswords),
  };
}

function listNew(before: readonly string[], after: readonly string[]): string[] {
  // An edit moves the following lines.
  const withoutPosition = (message: string): string => message.replace(/\b(line|column) \d+/g, "$1");
  const known = new Set(before.map(withoutPosition));
  return after.filter((message) => !known.has(withoutPosition(message)));
}

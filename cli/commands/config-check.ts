import type { Command } from "commander";
import { EXIT } from "../../agent/cli/app.ts";
import { type Line, show, table } from "../../agent/cli/output.ts";
import type { Settings } from "../../agent/config/config.ts";
import { readEffectiveSettings } from "../../agent/config/effective-settings.ts";
import type { Key } from "../../agent/config/schema.ts";
import { isSetLocally } from "../../agent/config/scope.ts";
import { findChanges, type PendingChange, withAgentOverrides } from "../../agent/config/settings-status.ts";
import type { App } from "../../agent/feature.ts";
import { isAlive } from "../../agent/host/process.ts";
import { readStatus } from "../../agent/status/status-file.ts";
import { KEYS } from "../features.ts";
import { checkTaskFiles, runAgentChecks } from "../settings/check.ts";

interface CheckResult {
  readonly valid: boolean;
  readonly problems: readonly string[];
  readonly warnings: readonly string[];
  /** The errors in task files. They do not affect `valid`, because the agent accepts the settings. */
  readonly taskProblems: readonly string[];
  /** Absent if the settings are invalid, or if no running agent reports its settings. */
  readonly changes?: readonly PendingChange[];
}

const EFFECTS: Readonly<Record<PendingChange["appliedBy"], string>> = {
  reload: "reload",
  restart: "restart",
  leader: "reload, on all nodes",
  "config set": "dcos-net config set (the file has no effect)",
};

export function addConfigCheck(config: Command, app: App): void {
  config
    .command("check")
    .description("validate the settings, their files and the task files, and list pending changes; exits 1 if invalid")
    .option("--json", "print JSON")
    .action(async ({ json = false }: { json?: boolean }) => {
      const result = await check(app);
      show(app.out, json, result, formatResult);
      // systemd sets MAINPID for ExecReload. An application's task file must not fail a reload that has succeeded.
      const failsForTasks = result.taskProblems.length > 0 && app.env["MAINPID"] === undefined;
      if (!result.valid || failsForTasks) app.exitCode = EXIT.bad;
    });
}

async function check(app: App): Promise<CheckResult> {
  const loaded = app.inspectSettings();
  const status = readStatus(app.files, loaded.config.run_dir);
  const running = status !== undefined && isAlive(status.process) ? status.settings : undefined;
  const local = running === undefined ? loaded : withAgentOverrides(loaded, running);
  const warnings = [
    ...local.warnings,
    ...listShadowedKeys(loaded, local).map((key) => `${key}: the agent's ${local.origins[key]} overrides the file`),
  ];
  // Invalid values have been replaced with defaults, so further checks could report problems that do not exist.
  const report = local.problems.length > 0 ? { ...local, warnings: [] } : await runAgentChecks(app, local);
  const { problems } = report;
  const { problems: taskProblems, warnings: taskWarnings } = checkTaskFiles(app, local);
  warnings.push(...report.warnings, ...taskWarnings);
  const valid = problems.length === 0;
  if (!valid || running === undefined) return { valid, problems, warnings, taskProblems };
  const isLeader = status?.cluster?.leader?.leads === true;
  const effective = local.origins.nodes_file === "--nodes" ? local : readEffectiveSettings(app.files, local);
  return { valid, problems, warnings, taskProblems, changes: findChanges(running, local, effective, isLeader) };
}

function listShadowedKeys(loaded: Settings, local: Settings): Key[] {
  return KEYS.filter((key) => isSetLocally(loaded, key) && loaded.config[key] !== local.config[key]);
}

function formatResult(result: CheckResult): Line[] {
  const { taskProblems } = result;
  if (taskProblems.length === 0) return formatSettings(result);
  const errors = taskProblems.map((problem) => `error: ${problem}`);
  return [...formatSettings(result), ...errors, "The task files have errors, so the agent cannot load all tasks."];
}

function formatSettings({ valid, problems, warnings, changes }: CheckResult): Line[] {
  const lines = [
    ...problems.map((problem) => `error: ${problem}`),
    ...warnings.map((warning) => `warning: ${warning}`),
  ];
  if (!valid) return [...lines, "The settings are invalid. Correct them before you reload or restart the agent."];
  if (changes === undefined) return [...lines, "The settings are valid."];
  if (changes.length === 0) return [...lines, "The settings are valid and match the running agent."];
  const format = (value: string | number) => (value === "" ? "(empty)" : String(value));
  const rows = changes.map(({ key, running, next, appliedBy }) => [
    key,
    format(running),
    format(next),
    EFFECTS[appliedBy],
  ]);
  return [
    ...lines,
    "The settings are valid. These changes are pending:",
    ...table(["KEY", "RUNNING", "NEW", "APPLIED BY"], rows),
  ];
}

import type { Command } from "commander";
import type { App } from "../agent/feature.ts";
import { addLab } from "../lab/cli/lab.ts";
import { addAgent } from "./commands/agent.ts";
import { addBackup } from "./commands/backup.ts";
import { addCleanup } from "./commands/cleanup.ts";
import { addCompletion } from "./commands/completion.ts";
import { addConfig } from "./commands/config.ts";
import { addFacts } from "./commands/facts.ts";
import { addInit } from "./commands/init.ts";
import { addJoin } from "./commands/join.ts";
import { addLeave } from "./commands/leave.ts";
import { addNode } from "./commands/node.ts";
import { addNodeIdentity } from "./commands/node-identity.ts";
import { addPreflight } from "./commands/preflight.ts";
import { addPs } from "./commands/ps.ts";
import { addPublish } from "./commands/publish.ts";
import { addReport } from "./commands/report.ts";
import { addRestore } from "./commands/restore.ts";
import { addRollback } from "./commands/rollback.ts";
import { addSecret } from "./commands/secret.ts";
import { addStatus } from "./commands/status.ts";
import { addStore } from "./commands/store.ts";
import { addTask } from "./commands/task.ts";
import { addToken } from "./commands/token.ts";
import { addVersion } from "./commands/version.ts";
import { addExamples } from "./examples.ts";
import { withoutGlobalOptions } from "./global-options.ts";
import { configureTopHelp } from "./help.ts";
import { createProgram } from "./program.ts";
import { addCommonAliases } from "./verbs.ts";

/**
 * Builds the command tree for parsing and shell completion. `args` are the arguments that will be parsed. They
 * determine whether usage errors are printed as JSON, which commands those errors suggest, which are loaded,
 * and whether the help lists all of them.
 */
export function buildCommandTree(app: App, args: readonly string[] = []): Command {
  const program = createProgram(app, args);
  addInit(program, app);
  addJoin(program, app);
  addToken(program, app);
  addSecret(program, app);
  addLeave(program, app);
  addAgent(program, app);
  addStatus(program, app);
  addNodeIdentity(addNode(program, app), app);
  addStore(program, app);
  addPs(program, app);
  addPublish(program, app);
  addTask(program, app);
  addReport(program, app);
  addFacts(program, app);
  addBackupCommands(program, app);
  addCleanup(program, app);
  addRollback(program, app);
  addPreflight(program, app);
  addConfig(program, app);
  addLab(program, app);
  addCompletion(program, app);
  addVersion(program, app);
  const examples = {};
  const commandArgs = withoutGlobalOptions(args);
  for (const feature of app.features) {
    // Loading commands takes most of the start-up time.
    if (hasCommand(program, commandArgs)) break;
    const commands = feature.commands?.();
    commands?.addCommands(program, app);
    Object.assign(examples, commands?.EXAMPLES);
  }
  for (const command of program.commands) if (command.name() === "overlay") addBackupCommands(command, app);
  addExamples(program, examples);
  addCommonAliases(program);
  configureTopHelp(program, commandArgs);
  return program;
}

/** Returns true if `args` select a command that has no subcommands. */
function hasCommand({ commands }: Command, [word, ...rest]: readonly string[]): boolean {
  const found = commands.find((command) => command.name() === word);
  return found !== undefined && (found.commands.length === 0 || hasCommand(found, rest));
}

/** The commands exist at the top level and, under their first names, below `overlay`. */
function addBackupCommands(parent: Command, app: App): void {
  addBackup(parent, app);
  addRestore(parent, app);
}

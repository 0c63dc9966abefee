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
import { groupCommands } from "./help-groups.ts";
import { createProgram, runProcess } from "./program.ts";
import { addCommonAliases } from "./verbs.ts";

const AFTER_HELP = `
Exit status: 0 success; 1 failure or unhealthy; 2 usage error.
Settings are read from the JSON or YAML file given by --config or DCOS_NET_CONFIG. Environment
variables (DCOS_NET_<KEY>) override the file. To list the settings, run \`dcos-net config show\`.

Examples:
  dcos-net preflight                      check the system requirements
  dcos-net init                           create a cluster on this host
  dcos-net lab up --nodes 3               start a test cluster on this machine
  dcos-net lab run --node 1 --name web -- dcos-net lab serve --port 80
  dcos-net agent --nodes nodes.json       run the agent in a static cluster
  dcos-net status                         show this node's health
  dcos-net ui                             print the web UI address
  dcos-net node ls                        list the nodes
  dcos-net ps                             list the containers and tasks
  dcos-net vip ls                         list the virtual IPs
  dcos-net trace vip web.marathon:80      troubleshoot a virtual IP
  dcos-net overlay explain 10.240.1.5     show the owner of an address and the route to it
  dcos-net cni install --dir /opt/cni/bin install the plugins for Podman, containerd or Mesos`;

/**
 * Builds the command tree for parsing and shell completion. `args` are the arguments that will be parsed. They
 * determine whether usage errors are printed as JSON, which commands those errors suggest, and which are loaded.
 */
export function buildCommandTree(app: App, args: readonly string[] = []): Command {
  const program = createProgram(app, args).addHelpText("after", AFTER_HELP);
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
  groupCommands(program);
  return program;
}

/** Returns true if `args` select a command that has no subcommands and does not describe the whole tree. */
function hasCommand({ commands }: Command, [word, ...rest]: readonly string[]): boolean {
  const found = commands.find((command) => command.name() === word && word !== "completion");
  return found !== undefined && (found.commands.length === 0 || hasCommand(found, rest));
}

/** Runs the CLI with this process's arguments and environment. */
export function main(): Promise<void> {
  return runProcess(buildCommandTree);
}

/** The commands exist at the top level and, under their first names, below `overlay`. */
function addBackupCommands(parent: Command, app: App): void {
  addBackup(parent, app);
  addRestore(parent, app);
}

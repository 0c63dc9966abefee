import { resolve } from "node:path";
import { type Command, Option } from "commander";
import type { Config } from "../../host/config.ts";
import { requireRoot } from "../../host/self.ts";
import { ROLES, type Role } from "../../host/settings/node.ts";
import { systemClock } from "../../lib/clock.ts";
import { createJsonLog } from "../../lib/log.ts";
import { Retries } from "../../lib/retries.ts";
import type { App } from "../app.ts";

interface Options {
  readonly nodes?: string;
  readonly node?: string;
  readonly role?: Role;
  readonly join?: string;
  readonly secretFile?: string;
  readonly runDir?: string;
}

export function addAgent(program: Command, app: App): void {
  program
    .command("agent")
    .description("run the node daemon, which manages the tunnel, bridges, routes and CNI configuration")
    .addOption(new Option("--role <role>", "node role (overrides the role setting)").choices(ROLES))
    .option("--join <addresses>", "comma-separated addresses of existing nodes (overrides the join setting)")
    .option("--secret-file <file>", "cluster secret file (overrides the cluster_secret_file setting)")
    .option("--nodes <file>", "nodes file of a static cluster (overrides the nodes_file setting)")
    .option("--node <name>", "name of this node (overrides the node setting)")
    .option("--run-dir <dir>", "directory for the status and lock files (overrides the run_dir setting)")
    .addHelpText(
      "after",
      `
With a secret file, the agent contacts the --join addresses and discovers other nodes by gossip.
Without a secret file, or with --nodes, the agent reads the membership from the nodes file.

The agent logs JSON lines to standard output. SIGTERM and SIGINT stop the agent and keep its routes and rules:
container traffic continues, and other nodes wait for the agent to return. SIGUSR1 also stops the
agent, but notifies the other nodes that it is leaving. SIGHUP reloads the nodes file, secrets and
overlay configuration. The nodes file is also reloaded automatically when it changes.`,
    )
    .action((options: Options) => run(app, options));
}

async function run(app: App, options: Options): Promise<void> {
  requireRoot("start the agent");
  const { config: settings, warnings } = app.settings();
  const config = withOptions(settings, options);
  const log = createJsonLog(
    "agent",
    config.log_level,
    () => new Date(),
    (line) => void process.stdout.write(line),
  );
  for (const problem of warnings) log.warn("odd settings", { problem });
  const { kernel, files } = app;
  const isStatic = options.nodes !== undefined || config.cluster_secret_file === "";
  const { runAgent } = await import("../../agent/agent.ts");
  await runAgent({
    config,
    kernel,
    files,
    log,
    clock: systemClock,
    random: Math.random,
    retries: new Retries(systemClock, log),
    isStatic,
  });
}

function withOptions(config: Config, options: Options): Config {
  const { nodes, node, role, join, secretFile, runDir } = options;
  return {
    ...config,
    ...(nodes === undefined ? {} : { nodes_file: resolve(nodes) }),
    ...(node === undefined ? {} : { node }),
    ...(role === undefined ? {} : { role }),
    ...(join === undefined ? {} : { join }),
    ...(secretFile === undefined ? {} : { cluster_secret_file: resolve(secretFile) }),
    ...(runDir === undefined ? {} : { run_dir: resolve(runDir) }),
  };
}

import { resolve } from "node:path";
import { type Command, Option } from "commander";
import type { Config } from "../../host/config.ts";
import { requireRoot } from "../../host/self.ts";
import { ROLES, type Role } from "../../host/settings/node.ts";
import { systemClock } from "../../lib/clock.ts";
import { jsonLog } from "../../lib/log.ts";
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

/** `dcos-net agent`: the daemon of a node. */
export function addAgent(program: Command, app: App): void {
  program
    .command("agent")
    .description("the daemon of a node: keeps tunnel, bridges, routes and CNI configuration as its cluster demands")
    .addOption(new Option("--role <role>", "what this node is for (setting role)").choices(ROLES))
    .option("--join <addresses>", "nodes to join through, separated by commas (setting join)")
    .option("--secret-file <file>", "file with the cluster's secret (setting cluster_secret_file)")
    .option("--nodes <file>", "a static cluster, described in this file (setting nodes_file)")
    .option("--node <name>", "name of this node (setting node)")
    .option("--run-dir <dir>", "where status and lock go (setting run_dir)")
    .addHelpText(
      "after",
      `
With a secret file the node finds the others of its cluster by gossip, through those named with --join. Without one, or
with --nodes, the cluster is what the nodes file says.

Logs one JSON object a line on standard output. SIGTERM and SIGINT end it and leave the kernel as it is: containers
go on talking, and the other nodes wait for it to come back. SIGUSR1 does, too, and tells the others that it leaves.
SIGHUP reads nodes file, secrets and overlay configuration again; the nodes file is also read when it changes.`,
    )
    .action((options: Options) => run(app, options));
}

async function run(app: App, options: Options): Promise<void> {
  requireRoot("start the agent");
  const { config: settings, oddities } = app.settings();
  const config = withOptions(settings, options);
  const log = jsonLog(
    "agent",
    config.log_level,
    () => new Date(),
    (line) => void process.stdout.write(line),
  );
  for (const problem of oddities) log.warn("odd settings", { problem });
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

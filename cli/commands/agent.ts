import { resolve } from "node:path";
import { type Command, Option } from "commander";
import { findConfigFile } from "../../agent/cli/app.ts";
import { createDaemonLog } from "../../agent/cli/daemon.ts";
import { requireValid, type Settings } from "../../agent/config/config.ts";
import { readClusterValues } from "../../agent/config/effective-settings.ts";
import { ROLES, type Role } from "../../agent/config/node.ts";
import { RunningSettings } from "../../agent/config/running-settings.ts";
import type { Key } from "../../agent/config/schema.ts";
import type { App } from "../../agent/feature.ts";
import { requireRoot } from "../../agent/host/self.ts";
import { findNotifySocket } from "../../agent/host/systemd.ts";
import { failOverHost, readUsableSettings } from "../../dns/cli/dns-failover.ts";
import { migrate } from "../../history/migrations/migrate.ts";
import { systemClock } from "../../lib/clock.ts";
import { NetError } from "../../lib/error.ts";
import { Rest } from "../../lib/scheduling/rest.ts";
import { Retries } from "../../lib/scheduling/retries.ts";
import { formatFailure } from "../failure.ts";

/** EX_CONFIG in sysexits.h. systemd does not restart the agent after this status (`RestartPreventExitStatus`). */
const EXIT_INVALID_SETTINGS = 78;

/**
 * The time that a stopped agent has to flush its log and sockets. Without a forced exit, any pending retry would delay
 * a restart, and `status` would report a running agent.
 */
const EXIT_TIMEOUT_MS = 500;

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
agent, but notifies the other nodes that it is leaving. SIGHUP reloads the settings, the nodes file,
secrets and overlay configuration. The nodes file is also reloaded automatically when it changes.`,
    )
    .action((options: Options) =>
      run(app, options)
        .catch((error) => handleFailure(app, error))
        .finally(() => setTimeout(() => process.exit(), EXIT_TIMEOUT_MS).unref()),
    );
}

async function handleFailure(app: App, error: unknown): Promise<void> {
  if (process.getuid?.() === 0) await failOverHost(app, readUsableSettings(app));
  // A missing local address is not a permanent error, because the address can still appear, for example from DHCP.
  const isPermanent = error instanceof NetError && error.code === "invalid" && error.errno !== "EADDRNOTAVAIL";
  if (!isPermanent || findNotifySocket() === undefined) throw error;
  app.out.note(formatFailure(error));
  app.exitCode = EXIT_INVALID_SETTINGS;
}

async function run(app: App, options: Options): Promise<void> {
  requireRoot("start the agent");
  const load = (): Settings => withOptions(app.inspectSettings(), options);
  await migrate({
    files: app.files,
    env: app.env,
    load,
    configFile: findConfigFile(app),
    log: createDaemonLog(load().config, "agent"),
  });
  const settings = new RunningSettings(
    () => requireValid(load()),
    (local) => (options.nodes === undefined ? readClusterValues(app.files, local) : new Map()),
  );
  const { config } = settings;
  const log = createDaemonLog(config, "agent");
  for (const problem of settings.local.warnings) log.warn("odd settings", { problem });
  const { kernel, files } = app;
  const isStatic = options.nodes !== undefined || config.cluster_secret_file === "";
  // After a power cut, resolv.conf still points to the agent's DNS server. That server starts only after the hostnames
  // in the `join` setting are resolved, so restore the host's own name servers first.
  await failOverHost(app, config);
  const { runAgent } = await import("../../agent/agent.ts");
  await runAgent(
    {
      config,
      settings,
      kernel,
      files,
      log,
      clock: { ...systemClock, rest: new Rest(systemClock) },
      random: Math.random,
      retries: new Retries(systemClock, log),
      isStatic,
    },
    app.features,
  );
}

function withOptions(settings: Settings, { nodes, node, role, join, secretFile, runDir }: Options): Settings {
  const flags: readonly (readonly [key: Key, flag: string, value: string | undefined])[] = [
    ["nodes_file", "--nodes", nodes && resolve(nodes)],
    ["node", "--node", node],
    ["role", "--role", role],
    ["join", "--join", join],
    ["cluster_secret_file", "--secret-file", secretFile && resolve(secretFile)],
    ["run_dir", "--run-dir", runDir && resolve(runDir)],
  ];
  const given = flags.filter(([, , value]) => value !== undefined);
  return {
    ...settings,
    config: { ...settings.config, ...Object.fromEntries(given.map(([key, , value]) => [key, value])) },
    origins: { ...settings.origins, ...Object.fromEntries(given.map(([key, flag]) => [key, flag])) },
  };
}

import { resolve } from "node:path";
import type { Command } from "commander";
import { rejectInDcosMode } from "../../agent/cleanup/dcos-mode.ts";
import { formatCleanupSteps, isClean } from "../../agent/cleanup/resource.ts";
import { EXIT } from "../../agent/cli/app.ts";
import { show } from "../../agent/cli/output.ts";
import { readTolerantConfig } from "../../agent/cli/tolerant-config.ts";
import type { App } from "../../agent/feature.ts";
import { requireRoot } from "../../agent/host/self.ts";
import { holdRunDir } from "../../agent/run-dir.ts";
import { statusPath } from "../../agent/status/status-file.ts";
import { storePath } from "../../cluster/allocation/open-store.ts";
import { DEFAULT_PLUGIN_DIR } from "../../containers/cni-install.ts";
import { createJsonLog, type Log } from "../../lib/log.ts";
import { LOG_MESSAGES } from "../../lib/log-messages.ts";

/** The warning for `--state` on a master that keeps its allocations in a local file. */
const LAST_STORE_WARNING =
  "note: --state also removes the only store of this cluster's overlay allocations. A new master can recover them " +
  "from running nodes or from a backup.";
const BACKUP_ADVICE = "If no other node will be running, first run: dcos-net backup FILE";

interface Options {
  readonly dryRun?: boolean;
  readonly force?: boolean;
  readonly state?: boolean;
  readonly cniBinDir: string;
  readonly json?: boolean;
}

export function addCleanup(program: Command, app: App): void {
  program
    .command("cleanup")
    .description("remove all resources that dcos-net created on this host; exits 1 if any remain")
    .option("--dry-run", "list the resources without removing them; works while the agent runs")
    .option("--force", "also remove resources in use, which disconnects containers")
    .option("--state", "also remove the node's saved state: ID, allocations and records")
    .option("--cni-bin-dir <dir>", "plugin directory used by `cni install`", DEFAULT_PLUGIN_DIR)
    .option("--json", "print JSON")
    .addHelpText(
      "after",
      `
Stop the agent first: systemctl disable --now dcos-net-agent

This command removes links, rules, routes, addresses, nftables tables, virtual IPs in all data planes,
Docker networks, CNI configurations and plugins. It also restores resolv.conf.

The command does not remove logs, leases, labs, the settings in /etc/dcos-net, or bridges that belong
to other CNI networks. Of the sysctls, it resets only forwarding.

On a master, --state deletes the allocations.
${BACKUP_ADVICE}

On a DC/OS host that was migrated in the DC/OS mode, use \`dcos-net migrate undo\` instead.

If a resource cannot be removed, fix the reported cause and run the command again.`,
    )
    .action((options: Options) => cleanup(app, options));
}

async function cleanup(app: App, options: Options): Promise<void> {
  requireRoot("clean up this host");
  const { kernel, files } = app;
  const config = readTolerantConfig(app);
  rejectInDcosMode(config, "clean up this host");
  const { dryRun = false, force = false, state = false, cniBinDir } = options;
  const purpose = { tried: "clean up this host", remedy: "stop the agent first, or it will recreate the resources" };
  const lock = dryRun ? undefined : holdRunDir(files, config.run_dir, process.pid, purpose);
  try {
    // Imported lazily because it loads every feature.
    const { cleanHost } = await import("../../containers/cleanup/clean-host.ts");
    const plugins = resolve(cniBinDir);
    if (state && files.stat(storePath(config.state_dir)) !== undefined)
      app.out.note(dryRun ? `${LAST_STORE_WARNING} ${BACKUP_ADVICE}` : LAST_STORE_WARNING);
    const steps = await cleanHost(
      { config, kernel, files },
      { dryRun, features: app.features, force, state, plugins, log: createCleanupLog(app) },
    );
    // The last status describes resources that no longer exist.
    if (!dryRun) files.remove(statusPath(config.run_dir));
    show(app.out, options.json === true, steps, formatCleanupSteps);
    if (!dryRun && !isClean(steps)) app.exitCode = EXIT.bad;
  } finally {
    lock?.release();
  }
}

/** Logs to standard error, so that JSON on standard output stays valid. */
export function createCleanupLog(app: App): Log {
  return createJsonLog(
    "cleanup",
    app.inspectSettings().config.log_level,
    () => new Date(),
    (line) => app.out.note(line.trimEnd()),
    LOG_MESSAGES,
  );
}

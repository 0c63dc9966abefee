import type { Command } from "commander";
import { createDaemonLog, waitForShutdownSignal } from "../../agent/cli/daemon.ts";
import type { App } from "../../agent/feature.ts";
import { requireRoot } from "../../agent/host/self.ts";
import { NetError } from "../../lib/error.ts";
import { createJsonLog } from "../../lib/log.ts";
import { LOG_MESSAGES } from "../../lib/log-messages.ts";
import { addFlags, readFlags } from "../agent/standalone/flags.ts";
import { type MarathonLbOptions, readOptions } from "../agent/standalone/options.ts";

export function addMarathonLb(l7: Command, app: App): void {
  const command = l7
    .command("marathon-lb")
    .description("run a standalone load balancer that accepts marathon-lb's options and environment");
  addFlags(command)
    .on("option:longhelp", () => command.help())
    .action((mode: string | undefined) => run(app, readCommandLine(command, mode, app)));
}

function readCommandLine(command: Command, mode: string | undefined, app: App): MarathonLbOptions {
  try {
    return readOptions(mode, readFlags(command), app.env);
  } catch (error) {
    if (error instanceof NetError) command.error(`error: ${error.message}`);
    throw error;
  }
}

async function run(app: App, options: MarathonLbOptions): Promise<void> {
  const [settings, files] = [app.settings(), app.files];
  const level = options.logLevel ?? settings.config.log_level;
  if (options.isDryRun) {
    const { renderOnce } = await import("../agent/standalone/dry-run.ts");
    // Log to standard error, because standard output carries the configuration.
    const log = createJsonLog(
      "l7",
      level,
      () => new Date(),
      (line) => app.out.note(line.trimEnd()),
      LOG_MESSAGES,
    );
    return app.out.line((await renderOnce({ settings, options, files, log })).trimEnd());
  }
  requireRoot("start the load balancer");
  const log = createDaemonLog({ ...settings.config, log_level: level }, "l7");
  const { runStandalone } = await import("../agent/standalone/run.ts");
  const kernel = { setSysctl: (path: string, value: string) => app.kernel.setSysctl(path, value) };
  await runStandalone({ settings, options, files, log, kernel }, waitForShutdownSignal());
}

import type { Command } from "commander";
import { addFlags, readFlags } from "../../agent/l7lb/standalone/flags.ts";
import { type MarathonLbOptions, readOptions } from "../../agent/l7lb/standalone/options.ts";
import { requireRoot } from "../../host/self.ts";
import { NetError } from "../../lib/error.ts";
import type { App } from "../app.ts";
import { createDaemonLog, waitForShutdownSignal } from "./daemon.ts";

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
  const { buildStandaloneConfig } = await import("../../agent/l7lb/standalone/prepare.ts");
  const config = buildStandaloneConfig(app.settings(), options);
  requireRoot("start the load balancer");
  const log = createDaemonLog(config, "l7");
  const { runStandalone } = await import("../../agent/l7lb/standalone/run.ts");
  const kernel = { setSysctl: (path: string, value: string) => app.kernel.setSysctl(path, value) };
  await runStandalone({ config, options, log, kernel, files: app.files }, waitForShutdownSignal());
}

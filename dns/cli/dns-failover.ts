import type { Command } from "commander";
import { EXIT } from "../../agent/cli/app.ts";
import { createDaemonLog } from "../../agent/cli/daemon.ts";
import { type Config, inspectConfig } from "../../agent/config/config.ts";
import type { App } from "../../agent/feature.ts";
import { requireRoot } from "../../agent/host/self.ts";
import { failOver } from "../agent/failover.ts";

/** `dns failover` runs at boot and after the agent exits, so that the host resolves external names without the agent. */
export function addDnsFailover(dns: Command, app: App): void {
  dns
    .command("failover", { hidden: true })
    .description("restore the host's name servers unless the DNS server is running or has crashed; runs automatically")
    .action(async () => {
      requireRoot("restore the host's name servers");
      if (!(await failOverHost(app, readUsableSettings(app)))) app.exitCode = EXIT.bad;
    });
}

/** Restores the host's own name servers unless the DNS server runs or has crashed. Returns false on failure. */
export function failOverHost({ kernel, files }: App, config: Config): Promise<boolean> {
  return failOver({ config, kernel, files }, createDaemonLog(config, "dns"));
}

/** Replaces invalid settings with their defaults. The agent reports the errors when it fails to start. */
export function readUsableSettings(app: App): Config {
  try {
    return app.inspectSettings().config;
  } catch {
    return inspectConfig(app.schema, { text: undefined, file: "", env: app.env }).config;
  }
}

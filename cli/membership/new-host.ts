import { existsSync } from "node:fs";
import { dirname } from "node:path";
import { findConfigFile } from "../../agent/cli/app.ts";
import type { Config } from "../../agent/config/config.ts";
import { readEffectiveSettings } from "../../agent/config/effective-settings.ts";
import type { App } from "../../agent/feature.ts";
import { isAlive } from "../../agent/host/process.ts";
import { requireRoot } from "../../agent/host/self.ts";
import { readStatus } from "../../agent/status/status-file.ts";
import { preflight } from "../../diagnosis/preflight.ts";
import { NetError } from "../../lib/error.ts";

/** A host that is about to create or join a cluster. */
export interface NewHost {
  readonly config: Config;
  readonly configFile: string;
  /** The configuration directory, which also receives the secret, overlay definitions and task files. */
  readonly dir: string;
}

/** Loads the host's settings. Throws a NetError for the operation `tried` unless the user is root. */
export function openHost(app: App, tried: string): NewHost {
  requireRoot(tried);
  const configFile = findConfigFile(app);
  return { config: readEffectiveSettings(app.files, app.settings()).config, configFile, dir: dirname(configFile) };
}

/**
 * Checks that the host is not in a static cluster, runs no agent, and has all required kernel features. Throws a
 * NetError for the operation `tried` at the first failed check.
 */
export function checkNewHost(app: App, { config }: NewHost, tried: string): void {
  if (existsSync(config.nodes_file)) {
    throw new NetError("already-exists", {
      tried,
      reason: `this host belongs to the static cluster in ${config.nodes_file}`,
      remedy: `stop the agent and rename the file: mv ${config.nodes_file} ${config.nodes_file}.old`,
    });
  }
  const agent = readStatus(app.files, config.run_dir)?.process;
  if (agent !== undefined && isAlive(agent)) {
    throw new NetError("busy", {
      tried,
      reason: "an agent is already running",
      remedy: `stop the agent first: kill ${agent.pid}`,
    });
  }
  checkMachine(app, tried);
}

function checkMachine({ kernel, out }: App, tried: string): void {
  const results = preflight(kernel);
  const missing = results.filter(({ works, required }) => required && !works);
  if (missing.length > 0) {
    throw new NetError("unsupported", {
      tried,
      reason: missing.map(({ name, problem }) => `the check "${name}" failed (${problem})`).join("; "),
      remedy: missing.map(({ remedy }) => remedy).join("; "),
    });
  }
  const missingOptional = results.filter(({ works }) => !works).map(({ name }) => name);
  out.note(
    `this machine has all required features${missingOptional.length === 0 ? "" : `; missing optional features: ${missingOptional.join(", ")}`}`,
  );
}

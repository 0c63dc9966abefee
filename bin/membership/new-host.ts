import { existsSync } from "node:fs";
import { dirname, resolve } from "node:path";
import type { App } from "../../agent/cli/app.ts";
import { type Config, DEFAULT_CONFIG_FILE } from "../../agent/config/config.ts";
import { CONFIG_VARIABLE } from "../../agent/config/config-sources.ts";
import { readEffectiveSettings } from "../../agent/config/effective-settings.ts";
import { isAlive } from "../../agent/host/process.ts";
import { requireRoot } from "../../agent/host/self.ts";
import { readStatus } from "../../agent/status/status-file.ts";
import { NetError } from "../../lib/error.ts";
import { preflight } from "../preflight.ts";

/** A host that is about to create or join a cluster. */
export interface NewHost {
  readonly config: Config;
  readonly configFile: string;
  /** The configuration directory, which also receives the secret, overlay definitions and task files. */
  readonly dir: string;
}

/** Returns the absolute path of the settings file, which need not exist. */
export function findConfigFile(app: App): string {
  return resolve(app.configFile ?? app.env[CONFIG_VARIABLE] ?? DEFAULT_CONFIG_FILE);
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
      said: `this host belongs to the static cluster in ${config.nodes_file}`,
      remedy: `stop the agent and rename the file: mv ${config.nodes_file} ${config.nodes_file}.old`,
    });
  }
  const agent = readStatus(app.files, config.run_dir)?.process;
  if (agent !== undefined && isAlive(agent)) {
    throw new NetError("busy", {
      tried,
      said: "an agent is already running",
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
      said: missing.map(({ name, problem }) => `the check "${name}" failed (${problem})`).join("; "),
      remedy: missing.map(({ remedy }) => remedy).join("; "),
    });
  }
  const missingOptional = results.filter(({ works }) => !works).map(({ name }) => name);
  out.note(
    `this machine has all required features${missingOptional.length === 0 ? "" : `; missing optional features: ${missingOptional.join(", ")}`}`,
  );
}

import { checkFeatures } from "../../agent/check.ts";
import type { Settings } from "../../agent/config/config.ts";
import type { App } from "../../agent/feature.ts";
import type { Fields, Log } from "../../lib/log.ts";

export interface CheckReport {
  /** The errors that would prevent the agent from starting or reloading. */
  readonly problems: readonly string[];
  readonly warnings: readonly string[];
}

/** Runs the checks that the agent runs before it accepts settings. */
export async function runAgentChecks(app: App, settings: Settings): Promise<CheckReport> {
  const { files, kernel, features } = app;
  const warnings: string[] = [];
  const warn = (event: string, fields: Fields = {}): void =>
    void warnings.push(String(fields["problem"] ?? [event, ...Object.values(fields)].join(": ")));
  const log: Log = { debug: () => {}, info: () => {}, warn, error: warn };
  const context = { config: settings.config, files, kernel, log, isStatic: isStaticCluster(settings) };
  return { problems: await checkFeatures(features, context), warnings };
}

export function isStaticCluster({ config, origins }: Settings): boolean {
  return config.cluster_secret_file === "" || origins.nodes_file === "--nodes";
}

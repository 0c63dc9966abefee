import { checkFeatures } from "../../agent/check.ts";
import type { Config } from "../../agent/config/config.ts";
import type { App } from "../../agent/feature.ts";
import type { Log } from "../../lib/log.ts";
import { AGENT_PATHS } from "./settings.ts";

const ignore = (): void => {};
export const SILENT_LOG: Log = { debug: ignore, info: ignore, warn: ignore, error: ignore };

/**
 * Returns the errors with which the agent would refuse to start, such as a secret file that other users can read. After
 * the switch, each of these errors would leave the host without DNS.
 */
export async function findStartProblems(
  { files, kernel, features }: Pick<App, "files" | "kernel" | "features">,
  settings: Config,
): Promise<string[]> {
  const { cluster_secret_file: secret, overlay_network_file: network } = settings;
  // The plan checks the ports itself, and a later step writes the overlay definitions.
  const config = { ...settings, gossip_port: 0, overlay_network_file: network === AGENT_PATHS.network ? "" : network };
  const problems = await checkFeatures(features, { config, files, kernel, log: SILENT_LOG, isStatic: false });
  // The plan reports a missing secret with its own instructions.
  return files.stat(secret) === undefined ? problems.filter((problem) => !problem.includes(secret)) : problems;
}

import { existsSync } from "node:fs";
import { messageOf } from "../lib/error.ts";
import type { Key } from "./config/schema.ts";
import type { CheckContext, Feature } from "./feature.ts";

/** Logs a warning for each missing file. The agent starts without these files, and uses them once they exist. */
export function warnAboutMissingFiles({ config, log }: CheckContext, keys: readonly Key[]): void {
  for (const key of keys) {
    const path = String(config[key]);
    if (path !== "" && !existsSync(path)) log.warn("odd settings", { problem: `${key}: ${path} does not exist` });
  }
}

/** Runs the checks of all enabled features, and returns the errors that would prevent the agent from starting. */
export async function checkFeatures(features: readonly Feature[], context: CheckContext): Promise<string[]> {
  const problems = new Set<string>();
  for (const feature of features) {
    if (feature.isEnabled?.(context.config) === false) continue;
    for (const check of [() => feature.parseSettings?.(context.config), ...((await feature.checks?.(context)) ?? [])]) {
      try {
        await check();
      } catch (error) {
        problems.add(messageOf(error));
      }
    }
  }
  return [...problems];
}

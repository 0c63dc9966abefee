import { messageOf } from "../lib/error.ts";
import type { CheckContext, Feature } from "./feature.ts";

/** Runs the checks of all enabled features, and returns the errors that would prevent the agent from starting. */
export async function checkFeatures(features: readonly Feature[], context: CheckContext): Promise<string[]> {
  const problems = new Set<string>();
  for (const feature of features) {
    if (feature.isEnabled?.(context.config) === false) continue;
    for (const check of (await feature.checks?.(context)) ?? []) {
      try {
        await check();
      } catch (error) {
        problems.add(messageOf(error));
      }
    }
  }
  return [...problems];
}

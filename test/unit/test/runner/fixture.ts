import type { Job } from "../../../runner/plan.ts";
import type { Tier } from "../../../runner/tiers.ts";

export function makeJob(name: string, tier: Partial<Tier> = {}, files: readonly string[] = []): Job {
  return { name, files, tier: { name: "example", runner: "mocha", files, needsRoot: false, programs: [], ...tier } };
}

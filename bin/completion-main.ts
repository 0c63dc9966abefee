import { createApp } from "../agent/cli/app.ts";
import { terminal } from "../agent/cli/output.ts";
import { findCandidates } from "../cli/completion/candidates.ts";
import { FEATURES } from "../cli/features.ts";
import { buildCommandTree } from "../cli/tree.ts";
import { systemClock } from "../lib/clock.ts";
import { withTimeLimit } from "../lib/scheduling/time-limit.ts";

/** A hung agent must not block the user's shell. */
const TIME_LIMIT_MS = 2000;

/** Runs `dcos-net __complete WORD...`, which prints a line with a word, a tab and a description for each candidate. */
export async function main(): Promise<void> {
  const words = process.argv.slice(3);
  const app = createApp(FEATURES, terminal, process.env);
  const search = findCandidates(buildCommandTree(app, words.slice(0, -1)), app, words);
  const candidates = await withTimeLimit(TIME_LIMIT_MS, search, systemClock, () => process.exit(0));
  for (const { word, doc } of candidates) terminal.line(doc === undefined ? word : `${word}\t${doc}`);
}

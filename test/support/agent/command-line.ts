import { createApp } from "../../../agent/cli/app.ts";
import type { App } from "../../../agent/feature.ts";
import { FEATURES } from "../../../cli/features.ts";
import { runProgram } from "../../../cli/program.ts";
import { buildCommandTree } from "../../../cli/tree.ts";

export interface Outcome {
  readonly status: number;
  /** Standard output. */
  readonly output: string;
  /** Standard error. */
  readonly notes: string;
}

/** Runs a CLI command in this process. The arguments exclude the program name. `columns` simulates a terminal. */
export async function runCommand(
  args: readonly string[],
  env: Readonly<Record<string, string>> = {},
  columns?: number,
): Promise<Outcome> {
  const lines: string[] = [];
  const notes: string[] = [];
  const out = { line: (text: string) => void lines.push(text), note: (text: string) => void notes.push(text) };
  const status = await runCommandLine(args, createApp(FEATURES, { ...out, columns: () => columns }, env));
  return { status, output: lines.join("\n"), notes: notes.join("\n") };
}

/** Runs one command line (without the program's name) and returns its exit status. */
export function runCommandLine(args: readonly string[], app: App): Promise<number> {
  return runProgram(buildCommandTree(app, args), args, app);
}

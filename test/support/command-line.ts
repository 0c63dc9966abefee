import { createApp } from "../../agent/cli/app.ts";
import { runCommandLine } from "../../bin/cli.ts";
import { FEATURES } from "../../bin/features.ts";

export interface Outcome {
  readonly status: number;
  /** Standard output. */
  readonly output: string;
  /** Standard error. */
  readonly notes: string;
}

/** Runs a CLI command in this process. The arguments exclude the program name. */
export async function runCommand(
  args: readonly string[],
  env: Readonly<Record<string, string>> = {},
): Promise<Outcome> {
  const lines: string[] = [];
  const notes: string[] = [];
  const out = { line: (text: string) => void lines.push(text), note: (text: string) => void notes.push(text) };
  const status = await runCommandLine(args, createApp(FEATURES, out, env));
  return { status, output: lines.join("\n"), notes: notes.join("\n") };
}

import { runProcess } from "../cli/program.ts";
import { buildCommandTree } from "../cli/tree.ts";

/** Runs the CLI with this process's arguments and environment. */
export function main(): Promise<void> {
  return runProcess(buildCommandTree);
}

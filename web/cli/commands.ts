import type { Command } from "commander";
import type { App, Examples } from "../../agent/feature.ts";
import { addUi } from "./ui.ts";

export function addCommands(program: Command, app: App): void {
  addUi(program, app);
}

export const EXAMPLES: Examples = {
  ui: ["dcos-net ui", "dcos-net ui --json | jq -r .here"],
};

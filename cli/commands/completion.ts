import { Argument, type Command } from "commander";
import type { App } from "../../agent/feature.ts";
import { COMPLETION_SCRIPTS } from "../completion/scripts.ts";

export function addCompletion(program: Command, { out }: App): void {
  program
    .command("completion")
    .description("print a shell completion script")
    .addArgument(new Argument("<shell>", "target shell").choices(Object.keys(COMPLETION_SCRIPTS)))
    .action((shell: keyof typeof COMPLETION_SCRIPTS) => out.line(COMPLETION_SCRIPTS[shell]));
}

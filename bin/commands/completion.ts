import { Argument, type Command } from "commander";
import type { App } from "../../agent/feature.ts";
import { bashCompletion, fishCompletion, zshCompletion } from "../completion.ts";

const SCRIPTS = { bash: bashCompletion, zsh: zshCompletion, fish: fishCompletion };
const SHELLS = Object.keys(SCRIPTS) as (keyof typeof SCRIPTS)[];

export function addCompletion(program: Command, { out }: App): void {
  program
    .command("completion")
    .description("print a shell completion script")
    .addArgument(new Argument("<shell>", "target shell").choices(SHELLS))
    .action((shell: keyof typeof SCRIPTS) => out.line(SCRIPTS[shell](program)));
}

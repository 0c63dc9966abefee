import type { Command } from "commander";
import { createApp } from "../agent/cli/app.ts";
import { FEATURES } from "../cli/features.ts";
import { FULL_HELP_ARGS } from "../cli/help.ts";
import { buildCommandTree } from "../cli/tree.ts";

const HELP_COLUMNS = 100;

const INTRODUCTION = `# Command-line reference

<!-- Generated from the command definitions by "make docs". Do not edit. -->

This page contains the help text of every command. The same text is available from
\`dcos-net help --all\`, \`dcos-net COMMAND --help\` and \`man dcos-net\`.
`;

/** Renders docs/reference/cli.md: an index of the top-level commands, then the help text of every visible command. */
export function cliPage(): string {
  const program = buildCommandTree(createApp(FEATURES, { line: () => {}, note: () => {} }, {}), FULL_HELP_ARGS);
  const index = subcommands(program).map((command) => `[${command.name()}](#dcos-net-${command.name()})`);
  return [INTRODUCTION, `${index.join(" ·\n")}\n`, ...renderSections(program, [])].join("\n");
}

function renderSections(command: Command, parents: readonly string[]): string[] {
  const path = [...parents, command.name()];
  const heading = `${"#".repeat(Math.max(2, path.length))} ${path.join(" ")}`;
  return [
    `${heading}\n\n\`\`\`text\n${helpText(command)}\n\`\`\`\n`,
    ...subcommands(command).flatMap((child) => renderSections(child, path)),
  ];
}

function subcommands(command: Command): Command[] {
  const visible = command.createHelp().visibleCommands(command);
  return visible.filter((child) => child.name() !== "help");
}

/** Captures `outputHelp`, because `helpInformation` omits the examples. The width is independent of the terminal. */
function helpText(command: Command): string {
  const chunks: string[] = [];
  command.configureOutput({ writeOut: (text) => chunks.push(text), getOutHelpWidth: () => HELP_COLUMNS });
  command.outputHelp();
  return chunks.join("").trimEnd();
}

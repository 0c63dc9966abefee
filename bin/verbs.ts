import { type Command, Option } from "commander";

/** Other tools use different verbs for listing, so every command group accepts all of these verbs. */
const VERBS = ["ls", "list", "show"];
/** If a group lacks one of `VERBS`, the verb becomes an alias for the first of these subcommands that the group has. */
const ALIAS_TARGETS = [...VERBS, "zones"];

/** Adds the listing aliases to every command group, and `-o json` to every command that has `--json`. */
export function addCommonAliases(program: Command): void {
  for (const group of program.commands) {
    const listCommand = ALIAS_TARGETS.map((verb) => group.commands.find((command) => command.name() === verb)).find(
      Boolean,
    );
    const existingNames = new Set(group.commands.flatMap((command) => [command.name(), ...command.aliases()]));
    for (const verb of VERBS) if (!existingNames.has(verb)) listCommand?.alias(verb);
  }
  addOutputOption(program);
}

function addOutputOption(command: Command): void {
  for (const child of command.commands) addOutputOption(child);
  const isTaken = command.options.some(({ short, long }) => short === "-o" || long === "--output");
  if (isTaken || !command.options.some(({ long }) => long === "--json")) return;
  command
    .addOption(new Option("-o, --output <format>", "output format").choices(["text", "json"]))
    .on("option:output", (format: string) => command.setOptionValue("json", format === "json"));
}

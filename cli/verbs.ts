import { type Command, Option } from "commander";

/** Other tools use different verbs, so every command group accepts all of these synonyms. */
const LIST_VERBS = ["ls", "list", "show"];
const SHOW_VERBS = ["show", "inspect"];
const REMOVE_VERBS = ["rm", "remove", "delete"];

/** Adds the synonyms to every command group, and `-o json` to every command that has `--json`. */
export function addCommonAliases(program: Command): void {
  for (const group of program.commands) {
    addSynonyms(group, LIST_VERBS, [...LIST_VERBS, "zones"]);
    addSynonyms(group, SHOW_VERBS);
    addSynonyms(group, REMOVE_VERBS, [...REMOVE_VERBS, "revoke"]);
  }
  addOutputOption(program);
}

/** Makes each verb that the group lacks an alias for the first of `targets` that it has. */
function addSynonyms({ commands }: Command, verbs: readonly string[], targets = verbs): void {
  const [target] = targets.flatMap((name) => commands.filter((command) => command.name() === name));
  const taken = new Set(commands.flatMap((command) => [command.name(), ...command.aliases()]));
  for (const verb of verbs) if (!taken.has(verb)) target?.alias(verb);
}

function addOutputOption(command: Command): void {
  for (const child of command.commands) addOutputOption(child);
  const isTaken = command.options.some(({ short, long }) => short === "-o" || long === "--output");
  if (isTaken || !command.options.some(({ long }) => long === "--json")) return;
  command
    .addOption(new Option("-o, --output <format>", "output format").choices(["text", "json"]))
    .on("option:output", (format: string) => command.setOptionValue("json", format === "json"));
}

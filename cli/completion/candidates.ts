import type { Argument, Command, Option } from "commander";
import type { App } from "../../agent/feature.ts";
import { type Candidate, listNames } from "./names.ts";

/** The names of containers are user input. Shells insert a candidate as it is, so it must need no quotes. */
const PLAIN_WORD = /^[\w.@:/=+-]+$/;

/** The parser's state before the word that the user is typing. */
interface Position {
  readonly commands: readonly Command[];
  readonly operands: readonly string[];
  /** The option that needs a value next. */
  readonly option: Option | undefined;
}

/** Returns the candidates for the last of `words`, which exclude the program's name. */
export async function findCandidates(program: Command, app: App, words: readonly string[]): Promise<Candidate[]> {
  // Bash passes `--node=a` as three words.
  const before = words.slice(0, -1).filter((word) => word !== "=");
  const last = words.at(-1) ?? "";
  if (before.includes("--")) return [];
  const [, flag, typed = last === "=" ? "" : last] = /^(--[^=]+)=(.*)/.exec(last) ?? [];
  const position = parse(program, app, flag === undefined ? before : [...before, flag]);
  const matches = (await listCandidates(position, app, typed)).filter(
    ({ word }) => word.startsWith(typed) && PLAIN_WORD.test(word),
  );
  const prefix = flag === undefined ? "" : `${flag}=`;
  return [...new Map(matches.map(({ word, doc }) => [word, { word: prefix + word, ...(doc && { doc }) }])).values()];
}

function parse(program: Command, app: App, words: readonly string[]): Position {
  const [commands, operands] = [[program], [] as string[]];
  let option: Option | undefined;
  for (const word of words) {
    const command = commands.at(-1) ?? program;
    const child = command.commands.find((each) => [each.name(), ...each.aliases()].includes(word));
    if (option !== undefined) {
      if (option.long === "--config") app.configFile = word;
      option = undefined;
    } else if (word.startsWith("-")) {
      const all = [...command.options, ...program.options];
      option = all.find(({ long, short, required }) => required && (word === long || word === short));
    } else if (child !== undefined && operands.length === 0) commands.push(child);
    else if (word !== "help" || command.commands.length === 0) operands.push(word);
  }
  return { commands, operands, option };
}

async function listCandidates({ commands, operands, option }: Position, app: App, typed: string): Promise<Candidate[]> {
  const command = commands.at(-1) as Command;
  const help = command.createHelp();
  const path = commands.slice(1).map((each) => each.name());
  const listValues = async ({ argChoices }: Argument | Option, name: string): Promise<readonly Candidate[]> =>
    argChoices?.map((word) => ({ word })) ?? listNames(app, [...path, name].join(" "), { operands, typed });
  if (option !== undefined) return [...(await listValues(option, option.long ?? ""))];
  if (typed.startsWith("-"))
    return help.visibleOptions(command).map(({ long = "", description }) => ({ word: long, doc: description }));
  const { registeredArguments: all } = command;
  const argument = all[operands.length] ?? all.find(({ variadic }) => variadic);
  const children = operands.length === 0 ? help.visibleCommands(command) : [];
  return [
    ...children.map((child) => ({ word: child.name(), doc: child.description() })),
    ...(argument === undefined ? [] : await listValues(argument, argument.name())),
  ];
}

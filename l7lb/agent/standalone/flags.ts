import { type Command, Option } from "commander";
import { FLAGS } from "./compatibility.ts";

/** The options that a command line contains, keyed by long name. An option without a value has an empty list. */
export type GivenFlags = ReadonlyMap<string, readonly string[]>;

/** Adds marathon-lb's mode and options to a command. */
export function addFlags(command: Command): Command {
  addOptions(command).argument("[mode]", "marathon-lb's mode: sse (the default) or poll");
  command.options.find(({ long }) => long === "--group")?.makeOptionMandatory();
  return command;
}

/** Adds marathon-lb's options to a command that has its own arguments. All options are optional. */
export function addOptions(command: Command): Command {
  for (const { name, short, value, help } of FLAGS) {
    const syntax = `${short === undefined ? "" : `${short}, `}${name}${value === undefined ? "" : ` ${value}`}`;
    command.addOption(new Option(syntax, help).hideHelp(help === undefined));
  }
  const parseOptions = command.parseOptions.bind(command);
  command.parseOptions = (words) => parseOptions(words.map(expandAbbreviation));
  // Commander quotes the whole word, so a misspelled `--auth-credentials=user:password` would print the password.
  const { outputError } = command.configureOutput();
  return command.configureOutput({
    outputError: (text, write) => outputError?.(text.replace(/^(error: unknown option '[^=]*)=.*'/, "$1'"), write),
  });
}

/** Returns the options of a command that {@link addOptions} prepared, after the command has parsed its arguments. */
export function readFlags(command: Command): GivenFlags {
  const entries = command.options.flatMap((option) => {
    const value = command.getOptionValue(option.attributeName()) as true | string | string[] | undefined;
    return value === undefined ? [] : [[option.long ?? "", value === true ? [] : [value].flat()] as const];
  });
  return new Map(entries);
}

/** Like Python's argparse, accepts any unambiguous prefix of a long option. */
function expandAbbreviation(word: string): string {
  const prefix = /^--[^=]+/.exec(word)?.[0];
  const [only, ...others] = prefix === undefined ? [] : FLAGS.filter(({ name }) => name.startsWith(prefix));
  return only === undefined || others.length > 0 ? word : only.name + word.slice(prefix?.length);
}

import type { Argument, Command, Option } from "commander";
import { createApp } from "../bin/app.ts";
import { commandTree } from "../bin/cli.ts";
import { DEFAULT_CONFIG_FILE, KEYS, SCHEMA, variableOf } from "../host/config.ts";
import { VERSION } from "../lib/version.ts";

/** A manual page, in the language of man(7). */
export interface ManPage {
  /** Name and section: `dcos-net-lab.8`. */
  readonly name: string;
  readonly text: string;
}

const SETTINGS_PAGE = "dcos-net-settings";

/** The manual pages, of the tree that `--help` shows: one of the program, one of each command with those below it, and
 *  one of the settings. `date` is that of the last change, such as 2025-01-31. */
export function manPages(date: string): ManPage[] {
  const helped: string[] = [];
  const app = createApp({ line: (text) => void helped.push(text), note: () => {} }, {});
  const program = commandTree(app);
  const afterHelp = (command: Command): string => {
    helped.length = 0;
    command.outputHelp();
    return helped.join("\n").slice(command.helpInformation().trimEnd().length);
  };
  const commands = program.createHelp().visibleCommands(program).filter(isOurs);
  const overview = page(program, "dcos-net", date, [
    ...description(program, "dcos-net", afterHelp),
    ".SH COMMANDS",
    ...commands.flatMap((command) => [
      ".TP",
      `.BR dcos\\-net\\-${troff(command.name())} (8)`,
      troff(sentence(command.description())),
    ]),
    ...seeAlso([`${SETTINGS_PAGE} (5)`]),
  ]);
  return [overview, ...commands.map((command) => commandPage(command, date, afterHelp)), settingsPage(date)];
}

type AfterHelp = (command: Command) => string;

function commandPage(command: Command, date: string, afterHelp: AfterHelp): ManPage {
  const below = command.createHelp().visibleCommands(command).filter(isOurs);
  return page(command, `dcos-net-${command.name()}`, date, [
    ...description(command, `dcos-net ${command.name()}`, afterHelp),
    ...below.flatMap((child) => {
      const path = `dcos-net ${command.name()} ${child.name()}`;
      return [`.SH ${troff(child.name().toUpperCase())}`, ...synopsis(child, path), ...details(child, afterHelp)];
    }),
    ...seeAlso(["dcos-net (8)", `${SETTINGS_PAGE} (5)`]),
  ]);
}

function page(command: Command, name: string, date: string, body: readonly string[]): ManPage {
  return written(name, 8, date, command.description(), body);
}

function written(name: string, section: number, date: string, what: string, body: readonly string[]): ManPage {
  const lines = [
    `.TH ${troff(name.toUpperCase())} ${section} ${date} "dcos\\-net ${VERSION}"`,
    // Words of commands and settings are neither hyphenated nor stretched apart.
    ".nh",
    ".ad l",
    ".SH NAME",
    `${troff(name)} \\- ${troff(what.replace(/\.$/, ""))}`,
    ...body,
  ];
  return { name: `${name}.${section}`, text: `${lines.join("\n")}\n` };
}

function description(command: Command, path: string, afterHelp: AfterHelp): string[] {
  return [".SH SYNOPSIS", ...synopsis(command, path), ".SH DESCRIPTION", ...details(command, afterHelp)];
}

function synopsis(command: Command, path: string): string[] {
  return [".nf", `.B ${troff(path)}`, troff(command.usage()), ".fi"].filter((line) => line !== "");
}

/** What `--help` shows below the usage: the explanation, arguments and options as lists, the rest as it stands. */
function details(command: Command, afterHelp: AfterHelp): string[] {
  const help = command.createHelp();
  return [
    ".PP",
    troff(sentence(command.description())),
    ...help
      .visibleArguments(command)
      .flatMap((argument: Argument) => [
        ".TP",
        `.I ${troff(argument.name())}`,
        troff(help.argumentDescription(argument)),
      ]),
    ...help
      .visibleOptions(command)
      .flatMap((option: Option) => [".TP", `.B ${troff(option.flags)}`, troff(help.optionDescription(option))]),
    ".PP",
    ".nf",
    ...afterHelp(command).trim().split("\n").map(troff),
    ".fi",
  ];
}

function settingsPage(date: string): ManPage {
  const intro = `A JSON object in ${DEFAULT_CONFIG_FILE}, or in the file that --config names, with any of these keys. \
An environment variable overrides the file, an option of a command overrides both.`;
  return written(SETTINGS_PAGE, 5, date, "settings of the dcos-net agent and of its commands", [
    ".SH DESCRIPTION",
    troff(intro),
    ".SH SETTINGS",
    ...KEYS.flatMap((key) => {
      const { doc, type, unit, fallback } = SCHEMA[key];
      const preset = fallback === "" ? "" : `; default ${fallback}`;
      return [
        ".TP",
        `.B ${troff(key)}`,
        troff(doc),
        ".br",
        troff(`${type}${unit === undefined ? "" : ` (${unit})`}${preset}; ${variableOf(key)}`),
      ];
    }),
    ...seeAlso(["dcos-net (8)", "dcos-net-config (8)"]),
  ]);
}

function seeAlso(pages: readonly string[]): string[] {
  return [".SH SEE ALSO", ...pages.map((name, index) => `.BR ${troff(name)}${index < pages.length - 1 ? " ," : ""}`)];
}

const isOurs = (command: Command): boolean => command.name() !== "help";

function sentence(text: string): string {
  const first = text.slice(0, 1).toUpperCase();
  return `${first}${text.slice(1)}${/[.?!]$/.test(text) ? "" : "."}`;
}

/** Text that troff shows as it stands: a hyphen can be copied to a shell, and no line is taken for a request. */
function troff(text: string): string {
  return text
    .replaceAll("\\", "\\e")
    .replaceAll("-", "\\-")
    .replaceAll("\n", " ")
    .replace(/^([.'])/, "\\&$1");
}

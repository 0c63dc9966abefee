import type { Argument, Command, Option } from "commander";
import { createApp } from "../bin/app.ts";
import { commandTree } from "../bin/cli.ts";
import { DEFAULT_CONFIG_FILE, KEYS, SCHEMA, variableOf } from "../host/config.ts";
import { VERSION } from "../lib/version.ts";

/** A man page in man(7) format. */
export interface ManPage {
  /** Name and section: `dcos-net-lab.8`. */
  readonly name: string;
  readonly text: string;
}

const SETTINGS_PAGE = "dcos-net-settings";

/** Generates an overview page, one page per top-level command, and a page of settings. `date` has the form 2025-01-31. */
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
  return formatPage(name, 8, date, command.description(), body);
}

function formatPage(name: string, section: number, date: string, summary: string, body: readonly string[]): ManPage {
  const lines = [
    `.TH ${troff(name.toUpperCase())} ${section} ${date} "dcos\\-net ${VERSION}"`,
    // Disable hyphenation and justification, which would distort commands and setting names.
    ".nh",
    ".ad l",
    ".SH NAME",
    `${troff(name)} \\- ${troff(summary.replace(/\.$/, ""))}`,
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

/** Formats the part of `--help` that follows the usage line. */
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
  const intro = `Settings are read from a JSON object in ${DEFAULT_CONFIG_FILE}, or from the file given with --config. \
Environment variables override the file, and command-line options override both.`;
  return formatPage(SETTINGS_PAGE, 5, date, "configuration of the dcos-net agent and commands", [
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

/** Escapes text so that hyphens can be pasted into a shell and no line is read as a troff request. */
function troff(text: string): string {
  return text
    .replaceAll("\\", "\\e")
    .replaceAll("-", "\\-")
    .replaceAll("\n", " ")
    .replace(/^([.'])/, "\\&$1");
}

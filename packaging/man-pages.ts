import type { Argument, Command, Option } from "commander";
import { createApp } from "../agent/cli/app.ts";
import { DEFAULT_CONFIG_FILE, environmentVariable } from "../agent/config/config.ts";
import { FEATURES, KEYS, SCHEMA } from "../cli/features.ts";
import { FULL_HELP_ARGS } from "../cli/help.ts";
import { buildCommandTree } from "../cli/tree.ts";
import { VERSION } from "../lib/version.ts";

/** A man page in man(7) format. */
export interface ManPage {
  /** Name and section: `dcos-net-lab.8`. */
  readonly name: string;
  readonly text: string;
}

const SETTINGS_PAGE = "dcos-net-settings";

/** Generates an overview page, one page per top-level command, and a page of settings. `date` has the form 2025-01-31. */
export function generateManPages(date: string): ManPage[] {
  const helpOutput: string[] = [];
  const app = createApp(FEATURES, { line: (text) => void helpOutput.push(text), note: () => {} }, {});
  const program = buildCommandTree(app, FULL_HELP_ARGS);
  const afterHelp = (command: Command): string => {
    helpOutput.length = 0;
    command.outputHelp();
    return helpOutput.join("\n").slice(command.helpInformation().trimEnd().length);
  };
  const commands = program.createHelp().visibleCommands(program).filter(isDocumented);
  const overview = page(program, "dcos-net", date, [
    ...formatDescription(program, "dcos-net", afterHelp),
    ".SH COMMANDS",
    ...commands.flatMap((command) => [
      ".TP",
      `.BR dcos\\-net\\-${escapeTroff(command.name())} (8)`,
      escapeTroff(toSentence(command.description())),
    ]),
    ...seeAlso([`${SETTINGS_PAGE} (5)`]),
  ]);
  return [overview, ...commands.map((command) => buildCommandPage(command, date, afterHelp)), buildSettingsPage(date)];
}

type AfterHelp = (command: Command) => string;

function buildCommandPage(command: Command, date: string, afterHelp: AfterHelp): ManPage {
  const subcommands = command.createHelp().visibleCommands(command).filter(isDocumented);
  return page(command, `dcos-net-${command.name()}`, date, [
    ...formatDescription(command, `dcos-net ${command.name()}`, afterHelp),
    ...subcommands.flatMap((child) => {
      const path = `dcos-net ${command.name()} ${child.name()}`;
      return [
        `.SH ${escapeTroff(child.name().toUpperCase())}`,
        ...formatSynopsis(child, path),
        ...formatDetails(child, afterHelp),
      ];
    }),
    ...seeAlso(["dcos-net (8)", `${SETTINGS_PAGE} (5)`]),
  ]);
}

function page(command: Command, name: string, date: string, body: readonly string[]): ManPage {
  return formatPage(name, 8, date, command.description(), body);
}

function formatPage(name: string, section: number, date: string, summary: string, body: readonly string[]): ManPage {
  const lines = [
    `.TH ${escapeTroff(name.toUpperCase())} ${section} ${date} "dcos\\-net ${VERSION}"`,
    // Disable hyphenation and justification, which would distort commands and setting names.
    ".nh",
    ".ad l",
    ".SH NAME",
    `${escapeTroff(name)} \\- ${escapeTroff(summary.replace(/\.$/, ""))}`,
    ...body,
  ];
  return { name: `${name}.${section}`, text: `${lines.join("\n")}\n` };
}

function formatDescription(command: Command, path: string, afterHelp: AfterHelp): string[] {
  return [".SH SYNOPSIS", ...formatSynopsis(command, path), ".SH DESCRIPTION", ...formatDetails(command, afterHelp)];
}

function formatSynopsis(command: Command, path: string): string[] {
  return [".nf", `.B ${escapeTroff(path)}`, escapeTroff(command.usage()), ".fi"].filter((line) => line !== "");
}

/** Formats the part of `--help` that follows the usage line. */
function formatDetails(command: Command, afterHelp: AfterHelp): string[] {
  const help = command.createHelp();
  return [
    ".PP",
    escapeTroff(toSentence(command.description())),
    ...help
      .visibleArguments(command)
      .flatMap((argument: Argument) => [
        ".TP",
        `.I ${escapeTroff(argument.name())}`,
        escapeTroff(help.argumentDescription(argument)),
      ]),
    ...help
      .visibleOptions(command)
      .flatMap((option: Option) => [
        ".TP",
        `.B ${escapeTroff(option.flags)}`,
        escapeTroff(help.optionDescription(option)),
      ]),
    ".PP",
    ".nf",
    ...afterHelp(command).trim().split("\n").map(escapeTroff),
    ".fi",
  ];
}

function buildSettingsPage(date: string): ManPage {
  const intro = `Settings are read from a JSON object in ${DEFAULT_CONFIG_FILE}, or from the file given with --config. \
Environment variables override the file, and command-line options override both.`;
  return formatPage(SETTINGS_PAGE, 5, date, "configuration of the dcos-net agent and commands", [
    ".SH DESCRIPTION",
    escapeTroff(intro),
    ".SH SETTINGS",
    ...KEYS.flatMap((key) => {
      const { doc, type, unit, fallback } = SCHEMA[key];
      const defaultText = fallback === "" ? "" : `; default ${fallback}`;
      return [
        ".TP",
        `.B ${escapeTroff(key)}`,
        escapeTroff(doc),
        ".br",
        escapeTroff(`${type}${unit === undefined ? "" : ` (${unit})`}${defaultText}; ${environmentVariable(key)}`),
      ];
    }),
    ...seeAlso(["dcos-net (8)", "dcos-net-config (8)"]),
  ]);
}

function seeAlso(pages: readonly string[]): string[] {
  return [
    ".SH SEE ALSO",
    ...pages.map((name, index) => `.BR ${escapeTroff(name)}${index < pages.length - 1 ? " ," : ""}`),
  ];
}

const isDocumented = (command: Command): boolean => command.name() !== "help";

function toSentence(text: string): string {
  const first = text.slice(0, 1).toUpperCase();
  return `${first}${text.slice(1)}${/[.?!]$/.test(text) ? "" : "."}`;
}

/** Escapes text so that hyphens can be pasted into a shell and no line is read as a troff request. */
function escapeTroff(text: string): string {
  return text
    .replaceAll("\\", "\\e")
    .replaceAll("-", "\\-")
    .replaceAll("\n", " ")
    .replace(/^([.'])/, "\\&$1");
}

import type { Command, Option } from "commander";
import type { Key } from "../agent/config/schema.ts";
import { listClusterKeys } from "../agent/config/scope.ts";
import { KEYS, SCHEMA } from "./features.ts";

interface Candidate {
  readonly word: string;
  readonly doc: string;
}

/** The completion candidates for one command. */
export interface CompletionNode {
  /** The command path, separated by spaces. Empty for the top level. */
  readonly path: string;
  /** Subcommands, argument choices and options. */
  readonly words: readonly Candidate[];
  /** Subcommand names. */
  readonly commands: readonly string[];
  /** The choices for each option that takes a value. An empty list means any value. */
  readonly values: ReadonlyMap<string, readonly string[]>;
}

const describeKey = (key: Key): Candidate => ({ word: key, doc: SCHEMA[key].doc });

/** Choices that are missing from the command tree because the command validates them itself. */
const ARGUMENTS: Readonly<Record<string, readonly Candidate[]>> = {
  "config explain": KEYS.map(describeKey),
  "config set": listClusterKeys(SCHEMA).map(describeKey),
  "config unset": listClusterKeys(SCHEMA).map(describeKey),
};

const optionFlag = (option: Option): string => option.long ?? option.short ?? "";

/** Returns the candidates for `command` and all its descendants. */
export function collectCompletionNodes(command: Command, path = ""): CompletionNode[] {
  const help = command.createHelp();
  const commands = help.visibleCommands(command).filter((child) => child.name() !== "help");
  const options = help.visibleOptions(command);
  const argumentChoices = command.registeredArguments.flatMap(({ argChoices = [], description }) =>
    argChoices.map((word) => ({ word, doc: description })),
  );
  const words = [
    ...commands.map((child) => ({ word: child.name(), doc: child.description() })),
    ...argumentChoices,
    ...(ARGUMENTS[path] ?? []),
    ...options.map((option) => ({ word: optionFlag(option), doc: option.description })),
  ];
  const values = options
    .filter(({ required, optional }) => required || optional)
    .map((option) => [optionFlag(option), option.argChoices ?? []] as const);
  const names = commands.map((child) => child.name());
  const children = commands.flatMap((child) => collectCompletionNodes(child, `${path} ${child.name()}`.trimStart()));
  return [{ path, words, commands: names, values: new Map(values) }, ...children];
}

/** Generates the bash script. It falls back to file names if no candidate matches. */
export function bashCompletion(command: Command): string {
  const nodes = collectCompletionNodes(command);
  const cases = nodes.map(
    ({ path, words }) => `    ${quote(path)}) words=${quote(words.map(({ word }) => word).join(" "))} ;;`,
  );
  const values = buildOptionCases(nodes).map(([at, words]) => `    ${at}) words=${quote(words.join(" "))} ;;`);
  const steps = buildSubcommandCases(nodes).map(quote).join(" | ");
  return `# bash completion for dcos-net: source it, or store it in /etc/bash_completion.d
_dcos_net() {
  local path="" words="" word i
  for ((i = 1; i < COMP_CWORD; i++)); do
    word=\${COMP_WORDS[i]}
    [ "$word" = -- ] && return
    case "$path $word" in
      ${steps}) path="\${path:+$path }$word" ;;
    esac
  done
  case "$path" in
${cases.join("\n")}
  esac
  case "$path \${COMP_WORDS[COMP_CWORD - 1]}" in
${values.join("\n")}
  esac
  mapfile -t COMPREPLY < <(compgen -W "$words" -- "\${COMP_WORDS[COMP_CWORD]}")
}
complete -o default -F _dcos_net dcos-net`;
}

/** Generates the zsh script, with a description for each candidate. */
export function zshCompletion(command: Command): string {
  const nodes = collectCompletionNodes(command);
  const cases = nodes.map(({ path, words }) => {
    const candidates = words.map(({ word, doc }) => quote(`${word}:${doc.replaceAll(":", "\\:")}`));
    return `    ${quote(path)}) candidates=(${candidates.join(" ")}) ;;`;
  });
  const values = buildOptionCases(nodes).map(
    ([at, words]) => `    ${at}) candidates=(${words.map(quote).join(" ")}) ;;`,
  );
  const steps = buildSubcommandCases(nodes).map(quote).join(" | ");
  return `#compdef dcos-net
# zsh completion for dcos-net: store it as _dcos-net in a directory of $fpath, or source it
_dcos_net() {
  local route="" word
  local -a candidates
  for word in "\${words[@]:1:$((CURRENT - 2))}"; do
    [[ $word == -- ]] && return
    case "$route $word" in
      ${steps}) route="\${route:+$route }$word" ;;
    esac
  done
  case "$route" in
${cases.join("\n")}
  esac
  case "$route \${words[CURRENT - 1]}" in
${values.join("\n")}
  esac
  _describe -o 'dcos-net' candidates || _files
}
compdef _dcos_net dcos-net`;
}

/** Generates the fish script, with a description for each candidate. */
export function fishCompletion(command: Command): string {
  const nodes = collectCompletionNodes(command);
  const lines = nodes.flatMap(({ path, words, values }) =>
    words.map(({ word, doc }) => {
      const what = word.startsWith("--") ? fishOption(word.slice(2), values.get(word)) : `-f -a ${fishQuote(word)}`;
      return `complete -c dcos-net -n ${fishQuote(`__dcos_net_at ${fishQuote(path)}`)} ${what} -d ${fishQuote(doc)}`;
    }),
  );
  return `# fish completion for dcos-net: store it as dcos-net.fish in ~/.config/fish/completions, or source it
function __dcos_net_at
  set -l path ""
  for word in (commandline -opc)[2..-1]
    test "$word" = --; and return 1
    switch "$path $word"
      case ${buildSubcommandCases(nodes).map(fishQuote).join(" ")}
        set path (string trim -- "$path $word")
    end
  end
  test "$path" = "$argv[1]"
end
${lines.join("\n")}`;
}

/** `values` is undefined for a Boolean flag. If it is empty, fish completes file names. */
function fishOption(name: string, values: readonly string[] | undefined): string {
  if (values === undefined) return `-l ${name}`;
  return values.length === 0 ? `-l ${name} -r` : `-l ${name} -x -a ${fishQuote(values.join(" "))}`;
}

function fishQuote(text: string): string {
  return `'${text.replaceAll("\\", "\\\\").replaceAll("'", "\\'")}'`;
}

/** Returns a "PATH OPTION" case pattern and the choices for each option that takes a value. */
function buildOptionCases(nodes: readonly CompletionNode[]): [at: string, words: readonly string[]][] {
  return nodes.flatMap(({ path, values }) =>
    [...values].map(([option, words]): [string, readonly string[]] => [quote(`${path} ${option}`), words]),
  );
}

/** Returns a "PATH SUBCOMMAND" case pattern for each edge of the command tree. */
function buildSubcommandCases(nodes: readonly CompletionNode[]): string[] {
  return nodes.flatMap(({ path, commands }) => commands.map((name) => `${path} ${name}`));
}

function quote(text: string): string {
  return `'${text.replaceAll("'", "'\\''")}'`;
}

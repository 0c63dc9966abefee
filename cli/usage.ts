import type { Command } from "commander";
import { tryParseDuration } from "../lib/text/duration.ts";
import { findClosestMatch } from "../lib/text/nearest.ts";
import { withoutGlobalOptions } from "./global-options.ts";

/**
 * Maps other tools' commands and common guesses to dcos-net commands. The first match wins. If the user types a generic
 * verb, as in `get pods`, the word after the verb is looked up instead.
 */
const SUGGESTIONS: readonly (readonly [words: readonly string[], meant: string])[] = [
  [["node", "nodes", "no", "members", "hosts", "peers"], "`dcos-net node ls`"],
  [["task", "tasks"], "`dcos-net task ls`"],
  [["pod", "pods", "po", "containers", "container", "workloads", "workload"], "`dcos-net ps`"],
  [["vips", "service", "services", "svc"], "`dcos-net vip ls`"],
  [["network", "networks", "net", "overlays", "subnets"], "`dcos-net network ls` or `dcos-net overlay show`"],
  [["address", "addresses", "ip", "ips", "leases"], "`dcos-net ipam show`"],
  [["names", "zones", "dig", "nslookup", "resolve", "lookup"], "`dcos-net dns query NAME`"],
  [["settings", "setting", "conf", "configuration"], "`dcos-net config show`"],
  [["info", "health", "state"], "`dcos-net status`"],
  [["logs", "log", "events"], "`dcos-net status` or `journalctl -u dcos-net-agent`"],
  [["start", "run", "daemon", "serve", "server", "master"], "`dcos-net agent`"],
  [["stop"], "`systemctl stop dcos-net-agent`"],
  [["restart"], "`systemctl restart dcos-net-agent`"],
  [["reload"], "`systemctl reload dcos-net-agent`"],
  [["check", "doctor", "test", "verify"], "`dcos-net preflight`"],
  [["install", "plugins", "plugin"], "`dcos-net cni install`"],
  [["uninstall", "remove", "purge", "reset", "clean"], "`dcos-net cleanup`"],
  [["up", "down", "demo", "try"], "`dcos-net lab --help`"],
  [["expose", "https", "ingress", "proxy", "tls"], "`dcos-net publish`"],
  [["encrypt", "wireguard"], "`dcos-net encryption set required`"],
  [["policies", "firewall", "allow", "deny", "acl"], "`dcos-net policy --help`"],
];
/** Common guesses for the subcommands of a group. */
const GROUP_SUGGESTIONS: readonly (readonly [group: string, words: readonly string[], meant: string])[] = [
  ["node", ["add", "create", "join", "invite"], "`dcos-net token create`, which prints the join command"],
  ["node", ["leave"], "`dcos-net leave`"],
  ["node", ["drain"], "`dcos-net drain node NODE`"],
  ["encryption", ["enable", "on", "start"], "`dcos-net encryption set required`"],
  ["encryption", ["disable", "off", "stop"], "`dcos-net encryption set off`"],
  ["policy", ["add", "create", "new", "edit"], "`dcos-net policy apply FILE`"],
  ["network", ["add", "new"], "`dcos-net network create NAME`"],
  ["compose", ["up", "deploy"], "`dcos-net compose prepare`, followed by `docker compose up`"],
  ["token", ["add", "new"], "`dcos-net token create`"],
  ["store", ["status"], "`dcos-net store show`"],
  ["config", ["edit"], "`dcos-net config set KEY VALUE`"],
];
const GENERIC_VERBS = new Set(["get", "list", "ls", "show", "describe"]);
const HELP_WORDS = ["help", "--help", "-h"];
const VERSION_WORDS = ["--version", "-v"];

/** Finds the mistakes that commander does not explain: help for an unknown command, and `--json` before the command. */
export function findUsageError(program: Command, args: readonly string[]): string | undefined {
  const words = withoutGlobalOptions(argsBeforeSeparator(args));
  if (words.some((word) => VERSION_WORDS.includes(word))) return undefined;
  const wantsHelp = words.some((word) => HELP_WORDS.includes(word));
  let group = program;
  for (const word of words.filter((each) => !HELP_WORDS.includes(each))) {
    if (group.commands.length === 0 || group.registeredArguments.length > 0) return undefined;
    const next = group.commands.find((command) => command.name() === word || command.aliases().includes(word));
    if (next === undefined) return wantsHelp ? describeUnknownCommand(group, word) : describeEarlyJson(group, word);
    group = next;
  }
  return undefined;
}

function describeUnknownCommand(group: Command, word: string): string | undefined {
  if (word.startsWith("-")) return undefined;
  const visible = group.createHelp().visibleCommands(group);
  const similar = findClosestMatch(
    word,
    visible.map((command) => command.name()),
  );
  return `error: unknown command '${word}'${similar === undefined ? "" : `\n(Did you mean ${similar}?)`}`;
}

function describeEarlyJson(group: Command, word: string): string | undefined {
  if (!/^(--json$|--output\b|-o)/.test(word) || group.options.some(({ long }) => long === "--json")) return undefined;
  return `error: unknown option '${word}' in this position; put it after a complete command`;
}

/** Detects `--json` or `-o json` before parsing, so that usage errors can be printed as JSON too. */
export function wantsJson(args: readonly string[]): boolean {
  const ownArgs = argsBeforeSeparator(args);
  return ownArgs.some((word, index) => {
    if (word === "--json" || word === "-ojson" || word === "--output=json") return true;
    return word === "json" && ["-o", "--output"].includes(ownArgs[index - 1] ?? "");
  });
}

/** Drops the arguments after `--`, which belong to another program. */
function argsBeforeSeparator(args: readonly string[]): readonly string[] {
  return args.includes("--") ? args.slice(0, args.indexOf("--")) : args;
}

/** Adds a suggestion to commander's "unknown command" error if the command is known from other tools. */
export function withSuggestion(message: string, args: readonly string[]): string {
  const word = /^error: unknown command '(.*)'/.exec(message)?.[1];
  const ownArgs = withoutGlobalOptions(argsBeforeSeparator(args));
  if (word === undefined) return withTimeoutSuggestion(message, ownArgs);
  const suggestion = findSuggestion(ownArgs, word);
  return suggestion === undefined ? message : `error: unknown command '${word}'\n(Did you mean ${suggestion}?)\n`;
}

function findSuggestion(args: readonly string[], word: string): string | undefined {
  const position = args.indexOf(word);
  if (!isFirstCommand(args, position))
    return GROUP_SUGGESTIONS.find(([group, words]) => group === args[position - 1] && words.includes(word))?.[2];
  const rest = args.slice(position).filter((each) => !each.startsWith("-"));
  const noun = GENERIC_VERBS.has(word) ? (rest[1] ?? "node") : word;
  return SUGGESTIONS.find(([words]) => words.includes(noun.toLowerCase()))?.[1];
}

/** The `--wait` of `drain node` takes no value. */
function withTimeoutSuggestion(message: string, args: readonly string[]): string {
  const value = args.find((word, at) => args[at - 1] === "--wait" && tryParseDuration(word) !== undefined);
  const isExcess = value !== undefined && message.startsWith("error: too many arguments");
  return isExcess ? `${message.trimEnd()}\n(Did you mean --wait --timeout ${value}?)\n` : message;
}

/** Returns true if only global options and `help` precede `position`. */
function isFirstCommand(args: readonly string[], position: number): boolean {
  return args.slice(0, position).every((word) => word.startsWith("-") || word === "help");
}

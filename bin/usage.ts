/**
 * Maps other tools' commands and common guesses to dcos-net commands. The first match wins. If the user types a generic
 * verb, as in `get pods`, the word after the verb is looked up instead.
 */
const SUGGESTIONS: readonly (readonly [words: readonly string[], meant: string])[] = [
  [["node", "nodes", "no", "members", "hosts", "peers"], "`dcos-net node ls`"],
  [["task", "tasks", "ps", "pod", "pods", "po", "containers", "container"], "`dcos-net task ls`"],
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
];
const GENERIC_VERBS = new Set(["get", "list", "ls", "show", "describe", "inspect"]);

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
  const ownArgs = argsBeforeSeparator(args);
  const position = word === undefined ? -1 : ownArgs.indexOf(word);
  if (word === undefined || !isFirstCommand(ownArgs, position)) return message;
  const rest = ownArgs.slice(position).filter((each) => !each.startsWith("-"));
  const noun = GENERIC_VERBS.has(word) ? (rest[1] ?? "node") : word;
  const suggestion = SUGGESTIONS.find(([words]) => words.includes(noun.toLowerCase()))?.[1];
  return suggestion === undefined ? message : `error: unknown command '${word}'\n(Did you mean ${suggestion}?)\n`;
}

/** Returns true if only global options precede `position`. */
function isFirstCommand(args: readonly string[], position: number): boolean {
  const before = args.slice(0, position);
  return before.every((word, index) => word.startsWith("-") || before[index - 1] === "--config");
}

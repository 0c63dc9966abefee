import { type Command, Help } from "commander";

/** The arguments that select the complete help. */
export const FULL_HELP_ARGS = ["help", "--all"];

/** The commands of the short help, which must fit on a screen of 80 by 24 characters. */
const MAIN_COMMANDS: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  "Set up a cluster:": {
    init: "create a cluster on this host",
    token: "create a token that lets another host join",
    join: "add this host to a cluster",
    config: "show and change settings",
    leave: "remove this host from its cluster",
  },
  "Connect and protect containers:": {
    compose: "run a Docker Compose project across hosts",
    publish: "serve containers over HTTPS, with automatic certificates",
    policy: "control which containers can connect to each other",
    encryption: "encrypt the traffic between hosts",
  },
  "Inspect and troubleshoot:": {
    status: "show this node's health, problems and suggested fixes",
    ps: "list the containers on all hosts",
    node: "list, promote and remove nodes",
    trace: "find out why a connection fails",
    ui: "print the address of the web UI",
  },
};

const SHORT_HELP = `Usage: dcos-net COMMAND [OPTIONS]

${Object.entries(MAIN_COMMANDS)
  .flatMap(([heading, all]) => [heading, ...Object.entries(all).map(([name, text]) => `  ${name.padEnd(12)}${text}`)])
  .join("\n")}

Run \`dcos-net COMMAND --help\` for options and examples. \`dcos-net help --all\`
also lists the commands for DNS, virtual IPs, backups, maintenance and Mesos.
`;

const AFTER_FULL_HELP = `
Exit status: 0 success; 1 failure or unhealthy; 2 usage error.
On a terminal, listings fit its width, and have colors unless NO_COLOR is set.
A pipe gets all columns. Durations have a unit: 500ms, 30s, 10m, 1h30m or 2d.
Settings come from the JSON or YAML file given by --config or DCOS_NET_CONFIG.
Environment variables (DCOS_NET_<KEY>) override the file.

Examples:
  dcos-net init                         create a cluster on this host
  dcos-net trace --from web db:5432     troubleshoot a connection
  dcos-net overlay explain 10.240.1.5   show an address's owner and route
  dcos-net lab up --nodes 3             start a test cluster on this machine
  dcos-net agent --nodes nodes.json     run the agent in a static cluster`;

/** The sections of `dcos-net help --all`, in order. A command can also select its section with `helpGroup`. */
const GROUPS: Readonly<Record<string, readonly string[]>> = {
  "Everyday commands:": ["status", "ui", "ps", "inspect", "node", "trace"],
  "Setup:": ["preflight", "init", "join", "token", "cni", "config", "leave"],
  "Networks:": ["network", "compose", "policy", "encryption"],
  "Services:": ["publish", "task", "dns", "vip", "l7", "pool", "certificate", "binding"],
  "Diagnosis:": ["traffic", "ping", "report", "debug"],
  "Maintenance:": ["drain", "conflict", "backup", "restore", "secret", "rollback", "cleanup"],
  "Mesos and DC/OS:": ["migrate", "mesos-dns"],
};
const OTHER_HEADING = "Other commands:";

/** Returns true for `help --all` and its variants. `args` exclude the global options. */
export function wantsFullHelp(args: readonly string[]): boolean {
  const isHelp = (word: string): boolean => ["help", "--help", "-h"].includes(word);
  const isAll = (word: string): boolean => ["--all", "-a"].includes(word);
  return args.length === 2 && args.some(isHelp) && args.some(isAll);
}

/** Call this after all commands exist, so that they do not inherit the configuration. */
export function configureTopHelp(program: Command, args: readonly string[]): void {
  if (wantsFullHelp(args)) groupCommands(program.addHelpText("after", AFTER_FULL_HELP));
  else program.configureHelp({ formatHelp: () => SHORT_HELP });
}

function groupCommands(program: Command): void {
  const order = Object.values(GROUPS).flat();
  const rank = (name: string): number => (order.includes(name) ? order.indexOf(name) : order.length);
  const findHeading = (name: string): string | undefined =>
    Object.entries(GROUPS).find(([, names]) => names.includes(name))?.[0];
  program.configureHelp({
    ...program.configureHelp(),
    groupItems(all, visible, getGroup) {
      if (all !== (program.commands as unknown)) return Help.prototype.groupItems(all, visible, getGroup);
      const sorted = visible.toSorted((a, b) => rank(a.name()) - rank(b.name()));
      return Map.groupBy(
        sorted,
        (command) => findHeading(command.name()) ?? (getGroup(command) in GROUPS ? getGroup(command) : OTHER_HEADING),
      );
    },
  });
}

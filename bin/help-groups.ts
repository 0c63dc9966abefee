import { type Command, Help } from "commander";

/** The sections of `dcos-net --help`, in order. A command can also select its section with `helpGroup`. */
const GROUPS: Readonly<Record<string, readonly string[]>> = {
  "Everyday commands:": ["status", "ui", "ps", "inspect", "node", "trace"],
  "Setup:": ["preflight", "init", "join", "token", "cni", "config", "leave"],
  "Networks:": ["network", "compose", "policy", "encryption"],
  "Services:": ["task", "dns", "vip", "l7", "pool", "certificate", "binding"],
  "Diagnosis:": ["traffic", "ping", "report", "debug"],
  "Maintenance:": ["drain", "conflict", "backup", "restore", "secret", "rollback", "cleanup"],
  "Mesos and DC/OS:": ["migrate", "mesos-dns"],
};
const OTHER_HEADING = "Other commands:";

/** Call this after all commands exist, so that they do not inherit the grouping. */
export function groupCommands(program: Command): void {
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

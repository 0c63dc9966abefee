import { choice, list, optionalPath, type Setting, text } from "./kinds.ts";

/**
 * How much of DC/OS networking the agent replaces. `dcos`: only the DC/OS daemon. `full`: also the bridges and CNI
 * plugins.
 */
export type MigrationMode = "dcos" | "full";

/** Settings for hosts that were migrated from DC/OS. `dcos-net migrate` sets them. */
export const DCOS_SETTINGS = {
  migration_mode: choice(
    ["none", "dcos", "full"],
    "none",
    "Mode of a host migrated from DC/OS: dcos replaces only the DC/OS daemon, full also its bridges and CNI plugins.",
  ),
  dcos_masters: list("", "Addresses of all DC/OS masters, migrated or not, if the list is static.", 4000),
  dcos_exhibitor: text(
    "",
    "URL of Exhibitor's cluster status, which lists the masters if dcos_masters is empty.",
    2000,
  ),
  dcos_publisher: choice(
    ["on", "off"],
    "on",
    "Keep the DC/OS daemon running as a publisher for unmigrated hosts. dcos-net migrate finish turns it off.",
  ),
  dcos_ipset: choice(
    ["on", "off"],
    "on",
    "In the DC/OS mode, use IP sets to exempt virtual IPs from host ports that have the same port number.",
  ),
  dcos_overlay: choice(["on", "off"], "on", "Whether DC/OS has an overlay network. If off, its overlays are disabled."),
  dcos_plugin_dir: optionalPath("Directory in which the agent keeps its CNI plugins installed in the full mode."),
} as const satisfies Readonly<Record<string, Setting>>;

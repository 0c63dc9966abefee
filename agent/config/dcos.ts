import { hasDcosMasters } from "../../cluster/settings.ts";
import { choice, list, text } from "./kinds.ts";

/**
 * How much of DC/OS networking the agent replaces. `dcos`: only the DC/OS daemon. `full`: also the bridges and CNI
 * plugins.
 */
export type MigrationMode = "dcos" | "full";

/** Settings for hosts that were migrated from DC/OS. `dcos-net migrate` sets them. */
export const MIGRATION_SETTINGS = {
  migration_mode: choice(["none", "dcos", "full"], "none", {
    doc:
      "Mode of a host migrated from DC/OS: `dcos` replaces only the DC/OS daemon, and `full` also its bridges " +
      "and CNI plugins. `dcos-net migrate` sets it and the other DC/OS settings.",
    hazard: "skips the steps of `dcos-net migrate`",
  }),
  dcos_masters: list("", 4000, {
    doc: "Addresses of all DC/OS masters, migrated or not, if the list is static.",
    reload: "live",
    // The list of masters can change, but a running agent cannot start or stop following DC/OS.
    fixedPart: hasDcosMasters,
  }),
  dcos_exhibitor: text(
    "",
    {
      doc: "URL of Exhibitor's cluster status, which lists the masters if dcos_masters is empty.",
      reload: "live",
      fixedPart: hasDcosMasters,
    },
    2000,
  ),
  dcos_publisher: choice(["on", "off"], "on", {
    doc:
      "Keep the DC/OS daemon running as a publisher for unmigrated hosts. `dcos-net migrate finish` turns it " + "off.",
    scope: "cluster",
    // A change requires checks of all DC/OS hosts.
    managed: { by: "the migration", remedy: "run `dcos-net migrate finish` or `dcos-net migrate finish --undo`" },
  }),
  dcos_overlay: choice(["on", "off"], "on", "Whether DC/OS has an overlay network. If off, its overlays are disabled."),
};

import type { Config } from "../../agent/config/config.ts";
import type { Finding } from "../../agent/health/finding.ts";
import type { Files } from "../../lib/files.ts";
import { jsonObject } from "../../lib/schema.ts";
import { StateFile } from "../../lib/state-file.ts";

export const AGENT_UNIT = "dcos-net-agent.service";
/** The unit of the DC/OS daemon. In the DC/OS mode, the agent runs in this unit. */
export const DCOS_UNIT = "dcos-net.service";
export const UNIT_DIRECTORY = "/etc/systemd/system";
/** The journal format of release a5a9f4e. */
export const LEGACY_JOURNAL_VERSION = 1;

const NO_MASTER_REMEDY =
  "start or reconnect a migrated master; if none is left, run `dcos-net migrate apply` on a DC/OS master";

export function journalPath(stateDir: string): string {
  return `${stateDir}/migration.json`;
}

/** Returns true if release a5a9f4e migrated this host, and `migrate apply` has not upgraded it. */
export function hasLegacyJournal(files: Files, stateDir: string): boolean {
  // A damaged journal must not stop the agent. `migrate` reports the damage.
  const content = new StateFile(files, journalPath(stateDir), { schema: jsonObject }).tryRead();
  return content?.["version"] === LEGACY_JOURNAL_VERSION;
}

/** Adapts the suggested fixes to a migrated host, and to the unit that runs its agent. */
export function withAgentUnit(
  findings: readonly Finding[],
  config: Pick<Config, "migration_mode">,
): readonly Finding[] {
  if (config.migration_mode === "none") return findings;
  // The migration writes its settings before it starts the agent for the first time.
  const adapted = findings.map((finding) => ({
    ...finding,
    remedy: (finding.kind === "no-master" ? NO_MASTER_REMEDY : finding.remedy).replace(
      /^run `dcos-net init` or `dcos-net join ADDRESS`/,
      "if the migration is incomplete, run `dcos-net migrate apply` or `dcos-net migrate undo`",
    ),
  }));
  if (config.migration_mode === "full") return adapted;
  return adapted.map((finding) => ({
    ...finding,
    remedy: finding.remedy
      .replaceAll("systemctl enable --now dcos-net-agent", "systemctl start dcos-net")
      .replaceAll(/(?<=(?:systemctl|journalctl) [\w -]*)dcos-net-agent/g, "dcos-net"),
  }));
}

/** Returns the file that `migrate` locks while it answers DNS queries in place of a starting agent. */
export function dnsBridgeLockPath(runDir: string): string {
  return `${runDir}/dns-bridge.lock`;
}

import type { Config } from "../agent/config/config.ts";
import type { Finding } from "../agent/health/finding.ts";

const NO_MASTER_REMEDY =
  "start or reconnect a migrated master; if none is left, run `dcos-net migrate apply` on a DC/OS master";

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

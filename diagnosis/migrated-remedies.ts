import type { Finding } from "../agent/health/finding.ts";
import { type ProfileSetting, profileOf } from "../lib/dcos/profile.ts";

const NO_MASTER_REMEDY =
  "start or reconnect a migrated master; if none is left, run `dcos-net migrate apply` on a DC/OS master";

/** Adapts the suggested fixes to a migrated host, and to the unit that runs its agent. */
export function withAgentUnit(findings: readonly Finding[], config: ProfileSetting): readonly Finding[] {
  const { hasDcosCluster, service, unit } = profileOf(config);
  if (!hasDcosCluster) return findings;
  // The migration writes its settings before it starts the agent for the first time.
  const adapted = findings.map((finding) => ({
    ...finding,
    remedy: (finding.kind === "no-master" ? NO_MASTER_REMEDY : finding.remedy).replace(
      /^run `dcos-net init` or `dcos-net join ADDRESS`/,
      "if the migration is incomplete, run `dcos-net migrate apply` or `dcos-net migrate undo`",
    ),
  }));
  if (service) return adapted;
  return adapted.map((finding) => ({
    ...finding,
    remedy: finding.remedy
      .replaceAll("systemctl enable --now dcos-net-agent", `systemctl start ${unit}`)
      .replaceAll(/(?<=(?:systemctl|journalctl) [\w -]*)dcos-net-agent/g, unit),
  }));
}

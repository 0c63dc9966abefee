import type { Command } from "commander";
import { type ApiOptions, queryAgent, withApi } from "../../agent/cli/api-option.ts";
import { type Line, show, table } from "../../agent/cli/output.ts";
import type { App } from "../../agent/feature.ts";
import { isDcosNodeId } from "../../cluster/allocation/dcos-id.ts";
import type { NodeSecrets, SecretReport } from "../../cluster/trust/commands.ts";
import { describeAbsentNodes, describePendingRotation, followProgress, querySecrets } from "../secret-progress.ts";

const IDENTITY_LABELS: Readonly<Record<NodeSecrets["identity"], string>> = {
  trusted: "pinned",
  removed: "revoked",
  mismatch: "key changed",
  unknown: "not pinned",
};

export function addSecret(program: Command, app: App): void {
  const secret = program.command("secret").description("inspect and rotate the cluster secret");
  withApi(secret.command("ls"))
    .description("list each node's identity and the fingerprints of its secrets")
    .action(async (options: ApiOptions) => {
      show(app.out, options.json === true, await querySecrets(app, options), formatReport);
    });
  withApi(secret.command("rotate"))
    .description("replace the cluster secret on all nodes without interrupting traffic")
    .addHelpText(
      "after",
      `
Run this command on any node. The agents complete the rotation even if the command is interrupted.
If a rotation is in progress, the command waits for that rotation. Nodes that are down fetch the new
secret when they return, and join tokens stay valid. To lock out a host, use \`dcos-net node remove\`.`,
    )
    .action((options: ApiOptions) => rotate(app, options));
}

async function rotate(app: App, options: ApiOptions): Promise<void> {
  await queryAgent(app, options, "/v1/secrets/rotate", {});
  const report = await followProgress(app, options, "complete the rotation", describePendingRotation);
  show(app.out, options.json === true, report, () => [
    `All live nodes use the new secret ${report.newest}. Update your backup of the secret file.`,
    ...describeAbsentNodes(report),
  ]);
}

export function formatReport(report: SecretReport): Line[] {
  const rows = report.nodes.map(({ id, hostname, status, identity, primary, accepted }) => {
    // The cluster knows such a host only from its DC/OS allocation.
    const isUnmigrated = isDcosNodeId(id) && status === "forgotten" && identity === "unknown";
    const labels = isUnmigrated ? ["unmigrated", "-"] : [status, IDENTITY_LABELS[identity]];
    return [hostname || "?", id, ...labels, primary ?? "-", accepted.join(" ") || "-"];
  });
  return [
    ...table(["NODE", "ID", "STATUS", "IDENTITY", "PRIMARY", "ACCEPTED"], rows, { optional: ["ID"] }),
    ...(report.rotating ? [`A rotation is in progress: ${describePendingRotation(report)}.`] : []),
  ];
}

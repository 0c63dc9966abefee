import { type ApiOptions, queryAgent } from "../agent/cli/api-option.ts";
import type { App } from "../agent/feature.ts";
import { isDcosNodeId } from "../cluster/allocation/dcos-id.ts";
import { nameNodes, type SecretReport } from "../cluster/trust/commands.ts";
import { NetError } from "../lib/error.ts";

const POLL_INTERVAL_MS = 250;
const TIMEOUT_MS = 120_000;

export async function querySecrets(app: App, options: ApiOptions): Promise<SecretReport> {
  return (await queryAgent(app, options, "/v1/secrets")) as SecretReport;
}

/** Prints each pending step until none remains. Throws a NetError `timeout` if the work stalls. */
export async function followProgress(
  app: App,
  options: ApiOptions,
  tried: string,
  describePending: (report: SecretReport) => string | undefined,
): Promise<SecretReport> {
  const deadline = performance.now() + TIMEOUT_MS;
  let printed: string | undefined;
  for (;;) {
    const report = await querySecrets(app, options);
    const pending = describePending(report);
    if (pending === undefined) return report;
    if (performance.now() > deadline) {
      const remedy = "run `dcos-net status` to find the cause; the agents continue in the background";
      throw new NetError("timeout", { tried, reason: `still ${pending}`, remedy });
    }
    if (pending !== printed) app.out.note(pending);
    printed = pending;
    await Bun.sleep(POLL_INTERVAL_MS);
  }
}

export function describePendingRotation({ nodes, newest, rotating }: SecretReport): string | undefined {
  const live = nodes.filter(({ status, identity }) => status === "alive" && identity !== "removed");
  const steps = [
    { action: "fetch the new secret", pending: live.filter(({ accepted }) => !accepted.includes(newest)) },
    { action: "switch to the new secret", pending: live.filter(({ primary }) => primary !== newest) },
    { action: "drop the old secret", pending: live.filter(({ accepted }) => accepted.length > 1) },
  ];
  const step = steps.find(({ pending }) => pending.length > 0);
  if (step !== undefined) return `waiting for ${nameNodes(step.pending)} to ${step.action}`;
  return rotating ? "waiting for this node to drop the old secret" : undefined;
}

export function describeAbsentNodes({ nodes }: SecretReport): string[] {
  const absent = nodes.filter(({ status }) => status !== "alive");
  const pinned = absent.filter(({ identity }) => identity === "trusted");
  const unpinned = absent.filter(({ identity, status, allocated }) => {
    return identity === "unknown" && status !== "left" && allocated;
  });
  const lines: string[] = [];
  if (pinned.length > 0) {
    lines.push(
      `These absent nodes will receive the secret if they return: ${nameNodes(pinned)}.`,
      "To prevent that, run `dcos-net node remove NODE`.",
    );
  }
  if (pinned.some(({ id }) => isDcosNodeId(id)))
    lines.push("If you rolled back such a DC/OS host, copy the secret file to the host before you migrate it again.");
  if (unpinned.length > 0) {
    lines.push(
      `These absent nodes have no pinned key or missed a manual rotation, and cannot fetch the secret: ${nameNodes(unpinned)}.`,
      "If you want such a node to return, copy the secret file to the node and reload its agent.",
    );
  }
  return lines;
}

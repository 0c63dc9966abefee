import { type ApiOptions, queryAgent } from "../../agent/cli/api-option.ts";
import type { App } from "../../agent/feature.ts";
import { systemClock } from "../../lib/clock.ts";
import { truncateList } from "../../lib/log.ts";
import { pollUntil } from "../../lib/scheduling/poll.ts";
import { formatCount } from "../../lib/text/count.ts";
import type { EnforcementBody, NodeEnforcement } from "../api/policies.ts";

const MAX_NAMES_SHOWN = 10;
const MIN_POLL_MS = 20;

/** Waits until every node that can enforce policies has applied the current revision. Returns the last state. */
export async function awaitEnforcement(app: App, options: ApiOptions, timeoutMs: number): Promise<EnforcementBody> {
  let body: EnforcementBody = { revision: "", nodes: [] };
  const isSettled = async (): Promise<boolean> => {
    body = (await queryAgent(app, options, "/v1/policy/nodes")) as EnforcementBody;
    // A problem that was reported for an earlier revision may be the one that this change fixes.
    return body.nodes.every((node) => !shouldEnforce(node) || node.revision === body.revision);
  };
  await pollUntil(systemClock, timeoutMs, isSettled, MIN_POLL_MS);
  return body;
}

/** Returns true if the node is reachable and supports policies, but does not enforce the current ones. */
export function shouldEnforce({ state }: NodeEnforcement): boolean {
  return state === "behind" || state === "failed";
}

/** Returns true if the node would leave containers unrestricted, whichever policies it is given. */
export function cannotEnforce({ state, isEscaped }: NodeEnforcement): boolean {
  return state === "dcos-mode" || (state === "failed" && !isEscaped);
}

export function formatNodeProblems(nodes: readonly NodeEnforcement[]): string[] {
  return [...Map.groupBy(nodes, ({ problem }) => problem?.cause).values()].flatMap((group) => {
    const names = truncateList(
      group.map(({ name }) => name),
      MAX_NAMES_SHOWN,
    );
    const { cause, remedy } = group[0]?.problem ?? {};
    return [`  not enforced on ${names.join(", ")}: ${cause}`, `    suggested fix: ${remedy}`];
  });
}

export function formatEnforcement({ revision, nodes }: EnforcementBody): string[] {
  const others = nodes.filter((node) => (revision === "" ? shouldEnforce(node) : node.state !== "enforcing"));
  const share = `${nodes.length - others.length} of ${formatCount(nodes.length, "node")}`;
  return [
    revision === "" ? "the cluster has no policies" : `revision ${revision} is enforced on ${share}`,
    ...formatNodeProblems(others),
  ];
}

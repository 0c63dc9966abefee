import * as v from "valibot";
import { isNodeId } from "../../cluster/allocation/types.ts";
import { type Release, requireNotServing, SIGNS_WITHOUT_AGENT } from "../../cluster/serving.ts";
import { NetError } from "../../lib/error.ts";
import { strictObject } from "../../lib/formats/schema.ts";
import { validateBody } from "./body.ts";
import { staticClusterError } from "./masters.ts";
import type { ApiState } from "./state.ts";

const NAMES_SHOWN = 5;
const MAX_FORGOTTEN = 1000;
const nodeId = v.pipe(v.string(), v.check(isNodeId, "expected a node ID"));
const forgetRequest = strictObject({
  nodes: v.pipe(v.array(nodeId), v.nonEmpty(), v.maxLength(MAX_FORGOTTEN)),
  force: v.optional(v.boolean(), false),
});

/** Handles `POST /v1/nodes/forget`, which removes nodes by ID. */
export async function forgetNodes(state: ApiState, body: unknown): Promise<{ readonly forgotten: readonly string[] }> {
  const tried = "forget nodes";
  const { nodes, force } = validateBody(forgetRequest, body, tried, '{"nodes": ["ID"]} with IDs from GET /v1/nodes');
  const ids = [...new Set(nodes)];
  if (state.gossip() === undefined) throw staticClusterError(tried);
  requireSettled(state, tried);
  const unknown = ids.filter((id) => !isKnown(state, id));
  if (unknown.length > 0) {
    const remedy = "use GET /v1/nodes to list the IDs; no nodes were removed";
    throw new NetError("not-found", { tried, reason: `unknown node ID ${formatNames(unknown)}`, remedy });
  }
  await requireForgettable(state, ids, { tried, force });
  await state.forget(ids);
  return { forgotten: ids };
}

/** Throws a NetError `busy` if a node's agent may be alive or, without `force`, if its host may still be serving. */
export async function requireForgettable(
  state: ApiState,
  ids: readonly string[],
  { force, ...options }: Pick<Release, "tried" | "name"> & { readonly force: boolean },
): Promise<void> {
  await requireNotServing(state.serving(), ids, {
    ...options,
    ignored: force ? SIGNS_WITHOUT_AGENT : [],
    remedy: (sign) =>
      sign === "agent"
        ? "run `dcos-net leave` on the host, or shut it down and wait until it is unreachable; no nodes were removed"
        : "run `dcos-net leave` on the host or shut it down, or use --force to disconnect its containers; no nodes were removed",
  });
  // A node that is cut off cannot tell whether the others are serving, and could forget them to become a majority.
  await state.openChange({ tried: options.tried, force }).admit();
}

export function requireSettled(state: ApiState, tried: string): void {
  if (state.isSettled()) return;
  throw new NetError("unavailable", {
    tried,
    reason: "the agent has just started and is still discovering other nodes",
    remedy: "retry in 30 seconds",
  });
}

function isKnown(state: ApiState, id: string): boolean {
  const { nodes, assignments } = state.facts();
  if (nodes.has(id) || assignments.has(id) || state.masters?.()?.allocatedNodes().has(id)) return true;
  if (state.master()?.leading?.registry.records.has(id)) return true;
  for (const member of state.members()) if (member.id === id && member.status !== "forgotten") return true;
  return false;
}

export function formatNames(names: readonly string[]): string {
  const more = names.length > NAMES_SHOWN ? ` and ${names.length - NAMES_SHOWN} more` : "";
  return `${names.slice(0, NAMES_SHOWN).join(", ")}${more}`;
}

import * as v from "valibot";
import type { Receipt } from "../../cluster/definition/changes/operator-change.ts";
import type { DrainFact } from "../../facts/fact.ts";
import { strictObject } from "../../lib/formats/schema.ts";
import { validateBody } from "./body.ts";
import type { ApiState } from "./state.ts";

const drainRequest = strictObject({
  target: v.picklist(["node", "task"]),
  id: v.pipe(v.string(), v.nonEmpty()),
  drain: v.boolean(),
  force: v.optional(v.boolean(), false),
});
const EXAMPLE = '{"target": "node" or "task", "id": "...", "drain": true or false}';

/** An entry of `GET /v1/drains`. */
export interface DrainEntry {
  readonly target: "node" | "task";
  /** The node ID or task key. */
  readonly id: string;
  /** RFC 3339 in UTC. */
  readonly since: string;
  /** ID of the node that created the drain. While it is in the cluster, only that node can cancel it. */
  readonly owner: string;
}

/** Returns all drains, sorted by key. */
export function listDrainEntries({ facts }: ApiState): DrainEntry[] {
  return [...facts().drains].sort(([a], [b]) => (a < b ? -1 : 1)).map(([, fact]) => toDrainEntry(fact));
}

/** Handles `POST /v1/drains`, which creates or cancels a drain. */
export async function changeDrain(state: ApiState, body: unknown): Promise<DrainEntry & { readonly receipt: Receipt }> {
  const { target, id, drain, force } = validateBody(drainRequest, body, "change a drain", EXAMPLE);
  const request = { tried: `${drain ? "drain" : "stop draining"} ${target} ${id.slice(0, 100)}`, force };
  const changed = await state.drains()[drain ? "add" : "cancel"]({ target, id }, request);
  return { ...toDrainEntry({ owner: changed.owner, body: changed }), receipt: changed.receipt };
}

function toDrainEntry({ owner, body: { target, id, since } }: Pick<DrainFact, "owner" | "body">): DrainEntry {
  return { target, id, since: new Date(since).toISOString(), owner };
}

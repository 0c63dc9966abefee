import * as v from "valibot";
import { validateBody } from "../../../agent/http/body.ts";
import type { ApiState } from "../../../agent/http/state.ts";
import type { Receipt } from "../../../cluster/definition/changes/operator-change.ts";
import type { Drain } from "../../../facts/drain.ts";
import { formatInstance, formatReplica, formatService, type Inventory } from "../../../inventory/workload.ts";
import { NetError } from "../../../lib/error.ts";
import { strictObject } from "../../../lib/formats/schema.ts";

const targetId = v.pipe(v.string(), v.nonEmpty());
const drainRequest = strictObject({
  target: v.picklist(["node", "task"]),
  id: v.optional(targetId),
  ids: v.optional(v.pipe(v.array(targetId), v.nonEmpty())),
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
  /** `SERVICE.GROUP` of a task. */
  readonly service?: string;
  /** `INSTANCE@NODE` of a task that has not ended. */
  readonly instance?: string;
}

/** The response of `POST /v1/drains`. The inherited fields describe the first of `drains`. */
export interface ChangedDrains extends DrainEntry {
  readonly drains: readonly DrainEntry[];
  readonly receipt: Receipt;
}

/** Returns all drains, sorted by key. */
export function listDrainEntries({ facts }: ApiState): DrainEntry[] {
  const { drains, inventory } = facts();
  return [...drains].sort(([a], [b]) => (a < b ? -1 : 1)).map(([, fact]) => toDrainEntry(fact, inventory));
}

/** Handles `POST /v1/drains`, which creates or cancels the drains of one or several targets in a single change. */
export async function changeDrain(state: ApiState, body: unknown): Promise<ChangedDrains> {
  const tried = "change a drain";
  const { target, id, ids: list, drain, force } = validateBody(drainRequest, body, tried, EXAMPLE);
  const ids = id === undefined ? list : list === undefined ? [id] : undefined;
  if (ids === undefined) throw new NetError("invalid", { tried, reason: "exactly one of id and ids is required" });
  const { inventory } = state.facts();
  const task = target === "task" ? inventory.registrations.get(ids.join()) : undefined;
  const name = task === undefined ? ids.join().slice(0, 100) : formatReplica(inventory.ofTask(task));
  const object = ids.length > 1 ? `${ids.length} ${target}s` : `${target} ${name}`;
  const request = { tried: `${drain ? "drain" : "stop draining"} ${object}`, force };
  const changed = await state.drains()[drain ? "add" : "cancel"]({ target, ids }, request);
  const drains = changed.drains.map((each) => toDrainEntry(each, state.facts().inventory));
  return { ...(drains[0] as DrainEntry), drains, receipt: changed.receipt };
}

function toDrainEntry({ owner, body }: Pick<Drain, "owner" | "body">, inventory: Inventory): DrainEntry {
  const { target, id, since, service } = body;
  const entry = { target, id, since: new Date(since).toISOString(), owner };
  const task = target === "task" ? inventory.registrations.get(id) : undefined;
  if (task === undefined) return service === undefined ? entry : { ...entry, service };
  return { ...entry, service: formatService(task), instance: formatInstance(inventory.ofTask(task)) };
}

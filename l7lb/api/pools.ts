import * as v from "valibot";
import { validateBody } from "../../agent/http/body.ts";
import type { ApiState } from "../../agent/http/state.ts";
import type { Receipt } from "../../cluster/definition/changes/operator-change.ts";
import { hasHiddenText } from "../../cluster/definition/pool-raw-text.ts";
import { NetError } from "../../lib/error.ts";
import { jsonObject, strictObject } from "../../lib/formats/schema.ts";
import { ShapeError } from "../../lib/formats/shape.ts";
import { type DocumentDifference, diffDocuments } from "../edge-lb/difference.ts";
import { MAX_DOCUMENT, type PoolDocument, poolName } from "../edge-lb/document.ts";
import { formatRemark } from "../edge-lb/remark.ts";
import { reviewDefinition } from "../edge-lb/review.ts";
import { explainReservedName, type PlanState, type PoolPlan, planPool } from "./pool-plan.ts";

/** An entry of `GET /v1/pools`. */
export interface DocumentEntry {
  readonly name: string;
  /** Time of the last write (RFC 3339, UTC). */
  readonly written: string;
  /** The submitted definition, without `environmentVariables`. */
  readonly pool: unknown;
}

/** Returns all pool definitions, sorted by name. */
export function listDocumentEntries({ pools }: Pick<ApiState, "pools">): DocumentEntry[] {
  const latest = [...pools()].sort(([a], [b]) => (a < b ? -1 : 1));
  return latest.flatMap(([name, { at, document }]) => {
    return document === undefined ? [] : [{ name, written: new Date(at).toISOString(), pool: JSON.parse(document) }];
  });
}

export interface WrittenPool extends DocumentDifference {
  readonly name: string;
  /** The action that was taken. The field name is part of the API. */
  readonly did: "created" | "updated" | "deleted" | "nothing";
  /** The names of the nodes that the pool is placed on. */
  readonly nodes: readonly string[];
  /** The parts of the definition that do not take effect as written. */
  readonly warnings: readonly string[];
  /** Remarks that need no action. */
  readonly notes: readonly string[];
  /** Absent after a dry run. */
  readonly receipt?: Receipt;
}

export type WriteState = PlanState & Pick<ApiState, "openChange" | "writePool" | "config">;

/** Clients in other languages send these values for a flag that is not set. */
const UNSET: readonly unknown[] = [null, 0, "", "0", "false", "False", "no", "off"];
/** Only `force` accepts these values. For `dryRun`, they are an error. */
const SET: readonly unknown[] = [1, "1", "true", "True", "yes", "on"];
const optionalFlag = v.optional(
  v.pipe(
    v.unknown(),
    v.transform((value) => (UNSET.includes(value) ? false : value)),
    v.boolean(),
  ),
  false,
);
const force = v.optional(
  v.pipe(
    v.unknown(),
    v.transform((value) => (SET.includes(value) ? true : value)),
    optionalFlag,
  ),
  false,
);
const poolRequest = v.variant("action", [
  strictObject({ action: v.literal("create"), pool: jsonObject, dryRun: optionalFlag, force }),
  strictObject({ action: v.literal("update"), pool: jsonObject, dryRun: optionalFlag, force }),
  strictObject({ action: v.literal("delete"), name: v.string(), dryRun: optionalFlag, force }),
]);
const EXAMPLE = '{"action": "create" or "update", "pool": {...}} or {"action": "delete", "name": "..."}';
const FIELD_REMEDY = "correct the field; see docs/reference/pool-format.md";
const PLACEMENT_REMEDY = "correct the field; see docs/mesos/load-balancers.md#placement";

/**
 * Creates, updates or deletes a pool. A dry run only reports the changes. Throws a NetError `invalid` (with the field's
 * path), `already-exists`, `not-found` or `conflict`.
 */
export async function writePool(state: WriteState, body: unknown): Promise<WrittenPool> {
  const request = validateBody(poolRequest, body, "change a pool", EXAMPLE);
  const { action, dryRun, force: isForced } = request;
  const change = state.openChange({ tried: `${action} the pool`, force: isForced });
  await change.admit();
  const did = dryRun ? "nothing" : ({ create: "created", update: "updated", delete: "deleted" } as const)[action];
  if (request.action === "delete") {
    const name = wrapShapeErrors("delete a pool", "see `dcos-net pool list`", () => poolName(request.name, "name"));
    const difference = diffDocuments(readPrevious(state, action, name), undefined);
    const receipt = dryRun ? undefined : await state.writePool(name, undefined, undefined, change);
    return { name, did, ...difference, nodes: [], warnings: [], notes: [], ...(receipt && { receipt }) };
  }
  const { document, warnings, notes } = review(state, request.pool);
  const { name } = document;
  const tried = `${action} pool ${name}`;
  const reserved = explainReservedName(state, name);
  if (reserved !== undefined) throw new NetError("invalid", { tried, reason: reserved, remedy: "choose another name" });
  const difference = diffDocuments(readPrevious(state, action, name), document);
  const text = serializePool(request.pool);
  const plan = wrapShapeErrors(tried, PLACEMENT_REMEDY, () => planPool(state, name, text));
  if (!isForced) rejectConflicts(tried, plan);
  const receipt = dryRun ? undefined : await state.writePool(name, text, plan.selected, change);
  const allWarnings = [...warnings, ...plan.conflicts, ...plan.warnings];
  return { name, did, ...difference, nodes: plan.nodes, warnings: allWarnings, notes, ...(receipt && { receipt }) };
}

export function poolNotFoundError(tried: string): NetError {
  return new NetError("not-found", { tried, reason: "the pool does not exist", remedy: "see `dcos-net pool list`" });
}

function review({ facts }: WriteState, pool: unknown) {
  const tried = "read the pool definition";
  if (hasHiddenText(JSON.stringify(pool))) {
    const reason = "the raw configuration is hidden, because the definition was exported with read-only access";
    throw new NetError("invalid", { tried, reason, remedy: "run `dcos-net pool show` again as root" });
  }
  const templates = [...facts().nodes.values()].some(({ fact }) => fact.body.l7?.templates === true);
  const { document, errors, warnings, notes } = reviewDefinition(pool, { templates });
  if (document !== undefined) return { document, warnings: warnings.map(formatRemark), notes: notes.map(formatRemark) };
  const reason = errors.map(formatRemark).join("; ");
  throw new NetError("invalid", { tried, reason, remedy: FIELD_REMEDY });
}

/**
 * Checks that the action fits the pool's existence, and returns the stored definition. An invalid stored definition is
 * treated as empty, so that it can still be replaced or deleted.
 */
function readPrevious({ pools }: WriteState, action: string, name: string): PoolDocument | undefined {
  const tried = `${action} pool ${name}`;
  const stored = pools().get(name)?.document;
  if (action === "create" && stored !== undefined) {
    const remedy = "use `dcos-net pool update` to change the pool";
    throw new NetError("already-exists", { tried, reason: "the pool already exists", remedy });
  }
  if (action !== "create" && stored === undefined) throw poolNotFoundError(tried);
  return stored === undefined ? undefined : reviewDefinition(JSON.parse(stored), { templates: true }).document;
}

function rejectConflicts(tried: string, { conflicts }: PoolPlan): void {
  if (conflicts.length === 0) return;
  const remedy = "choose another port or other nodes, or use --force to store the definition anyway";
  throw new NetError("conflict", { tried, reason: conflicts.join("; "), remedy });
}

/** Omits `environmentVariables`: Edge-LB users keep private keys there, and every node stores the pools. */
export function serializePool(pool: unknown): string {
  const text = JSON.stringify(pool, (key, value) => (key === "environmentVariables" ? undefined : value));
  if (text.length <= MAX_DOCUMENT) return text;
  const reason = `the definition has ${text.length} characters, but the limit is ${MAX_DOCUMENT}`;
  throw new NetError("invalid", {
    tried: "store the pool definition",
    reason,
    remedy: "split the definition into two pools",
  });
}

function wrapShapeErrors<T>(tried: string, remedy: string, action: () => T): T {
  try {
    return action();
  } catch (error) {
    if (!(error instanceof ShapeError)) throw error;
    throw new NetError("invalid", { tried, reason: error.message, remedy });
  }
}

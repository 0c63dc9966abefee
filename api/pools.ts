import * as v from "valibot";
import { type DocumentDifference, diffDocuments } from "../l7lb/edge-lb/difference.ts";
import { MAX_DOCUMENT, type PoolDocument, poolName, readDocument } from "../l7lb/edge-lb/document.ts";
import { NetError } from "../lib/error.ts";
import { jsonObject, strictObject } from "../lib/schema.ts";
import { ShapeError } from "../lib/shape.ts";
import { validateBody } from "./body.ts";
import type { ApiState } from "./state.ts";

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
  /** The action that was taken. The field name is part of the released format. */
  readonly did: "created" | "updated" | "deleted" | "nothing";
}

const dryRunFlag = v.optional(v.boolean(), false);
const poolRequest = v.variant("action", [
  strictObject({ action: v.literal("create"), pool: jsonObject, dryRun: dryRunFlag }),
  strictObject({ action: v.literal("update"), pool: jsonObject, dryRun: dryRunFlag }),
  strictObject({ action: v.literal("delete"), name: v.string(), dryRun: dryRunFlag }),
]);
const EXAMPLE = '{"action": "create" or "update", "pool": {...}} or {"action": "delete", "name": "..."}';

const REMEDY = "see `dcos-net pool list`";

/**
 * Handles `POST /v1/pools`, which creates, updates or deletes a pool. A dry run only reports the changes. Throws a
 * NetError `invalid` (with the field's path), `already-exists` or `not-found`.
 */
export async function writePool(state: Pick<ApiState, "pools" | "writePool">, body: unknown): Promise<WrittenPool> {
  const request = validateBody(poolRequest, body, "change a pool", EXAMPLE);
  const { action, dryRun } = request;
  const { name, document } = parseTarget(request);
  const old = parseStoredDocument(state.pools().get(name)?.document);
  const tried = `${action} pool ${name}`;
  if (action === "create" && old !== undefined) {
    const remedy = "use `dcos-net pool update` to change the pool";
    throw new NetError("already-exists", { tried, said: "the pool already exists", remedy });
  }
  if (action !== "create" && old === undefined) {
    throw new NetError("not-found", { tried, said: "the pool does not exist", remedy: REMEDY });
  }
  const difference = wrapShapeErrors(tried, () => diffDocuments(old, document));
  const text = request.action === "delete" ? undefined : serializePool(request.pool);
  if (!dryRun) await state.writePool(name, text);
  const did = dryRun ? "nothing" : ({ create: "created", update: "updated", delete: "deleted" } as const)[action];
  return { name, did, ...difference };
}

function parseStoredDocument(document: string | undefined): PoolDocument | undefined {
  return document === undefined ? undefined : readDocument(JSON.parse(document));
}

function parseTarget(request: v.InferOutput<typeof poolRequest>): { name: string; document?: PoolDocument } {
  if (request.action === "delete")
    return { name: wrapShapeErrors("delete a pool", () => poolName(request.name, "name")) };
  const document = wrapShapeErrors("read the pool definition", () => readDocument(request.pool));
  return { name: document.name, document };
}

/** Omits `environmentVariables`: Edge-LB users keep private keys there, and any process on any node can read pools. */
function serializePool(pool: unknown): string {
  const text = JSON.stringify(pool, (key, value) => (key === "environmentVariables" ? undefined : value));
  if (text.length <= MAX_DOCUMENT) return text;
  const reason = `the definition has ${text.length} characters, but the limit is ${MAX_DOCUMENT}`;
  throw new NetError("invalid", {
    tried: "store the pool definition",
    said: reason,
    remedy: "split the definition into two pools",
  });
}

function wrapShapeErrors<T>(tried: string, action: () => T): T {
  try {
    return action();
  } catch (error) {
    if (!(error instanceof ShapeError)) throw error;
    const remedy = "correct the field; see docs/l7.md for an example";
    throw new NetError("invalid", { tried, said: error.message, remedy });
  }
}

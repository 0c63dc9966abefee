import * as v from "valibot";
import type { PoolFact } from "../facts/fact.ts";
import { type DocumentDifference, differenceOf } from "../l7lb/edge-lb/difference.ts";
import { MAX_DOCUMENT, type PoolDocument, poolName, readDocument } from "../l7lb/edge-lb/document.ts";
import { NetError } from "../lib/error.ts";
import { jsonObject, strictObject } from "../lib/schema.ts";
import { ShapeError } from "../lib/shape.ts";
import { validateBody } from "./body.ts";
import type { ApiState } from "./state.ts";

/** A pool document, in `GET /v1/pools`. */
export interface DocumentEntry {
  readonly name: string;
  /** When it was written, RFC 3339 in UTC. */
  readonly written: string;
  /** As it was given, but for `environmentVariables`. */
  readonly pool: unknown;
}

/** Every pool that there is a document of, by name. */
export function documentEntries({ pools }: Pick<ApiState, "pools">): DocumentEntry[] {
  const latest = [...pools().values()].sort((a, b) => (a.key < b.key ? -1 : 1));
  return latest.flatMap(({ key: name, body: { at, document } }) => {
    return document === undefined ? [] : [{ name, written: new Date(at).toISOString(), pool: JSON.parse(document) }];
  });
}

export interface WrittenPool extends DocumentDifference {
  readonly name: string;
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

/** `POST /v1/pools` with `{"action": "create" | "update", "pool": {…}}` or `{"action": "delete", "name": …}`; with
 *  `"dryRun": true` nothing happens but the answer. Throws a NetError `invalid` that names the place of a mistake,
 *  `already-exists` and `not-found`. */
export async function writePool(state: Pick<ApiState, "pools" | "writePool">, body: unknown): Promise<WrittenPool> {
  const request = validateBody(poolRequest, body, "change a pool", EXAMPLE);
  const { action, dryRun } = request;
  const { name, document } = targetOf(request);
  const before = state.pools().get(name);
  const old = before && documentOf(before);
  const tried = `${action} pool ${name}`;
  if (action === "create" && old !== undefined) {
    const remedy = `change it: \`dcos-net pool update\``;
    throw new NetError("already-exists", { tried, said: "there is one of this name", remedy });
  }
  if (action !== "create" && old === undefined) {
    throw new NetError("not-found", { tried, said: "there is none of this name", remedy: REMEDY });
  }
  const difference = within(tried, () => differenceOf(old, document));
  const text = request.action === "delete" ? undefined : textOf(request.pool);
  if (!dryRun) state.writePool(name, text);
  const did = dryRun ? "nothing" : ({ create: "created", update: "updated", delete: "deleted" } as const)[action];
  return { name, did, ...difference };
}

function documentOf({ body: { document } }: PoolFact): PoolDocument | undefined {
  return document === undefined ? undefined : readDocument(JSON.parse(document));
}

function targetOf(request: v.InferOutput<typeof poolRequest>): { name: string; document?: PoolDocument } {
  if (request.action === "delete") return { name: within("delete a pool", () => poolName(request.name, "name")) };
  const document = within("read the pool document", () => readDocument(request.pool));
  return { name: document.name, document };
}

/** Every process of every node may read what is stored, and Edge-LB's users keep private keys among the variables. */
function textOf(pool: unknown): string {
  const text = JSON.stringify(pool, (key, value) => (key === "environmentVariables" ? undefined : value));
  if (text.length <= MAX_DOCUMENT) return text;
  const said = `it has ${text.length} characters, and ${MAX_DOCUMENT} are the most`;
  throw new NetError("invalid", { tried: "store the pool document", said, remedy: "make two pools of it" });
}

function within<T>(tried: string, action: () => T): T {
  try {
    return action();
  } catch (error) {
    if (!(error instanceof ShapeError)) throw error;
    const remedy = "correct it there; docs/l7.md has an example";
    throw new NetError("invalid", { tried, said: error.message, remedy });
  }
}

import type { PoolFact } from "../facts/fact.ts";
import { type DocumentDifference, differenceOf } from "../l7lb/edge-lb/difference.ts";
import { MAX_DOCUMENT, type PoolDocument, poolName, readDocument } from "../l7lb/edge-lb/document.ts";
import { NetError } from "../lib/error.ts";
import { isObject } from "../lib/object.ts";
import { ShapeError } from "../lib/shape.ts";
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

const REMEDY = "see `dcos-net pool list`";

/** `POST /v1/pools` with `{"action": "create" | "update", "pool": {…}}` or `{"action": "delete", "name": …}`; with
 *  `"dryRun": true` nothing happens but the answer. Throws a NetError `invalid` that names the place of a mistake,
 *  `already-exists` and `not-found`. */
export async function writePool(state: Pick<ApiState, "pools" | "writePool">, body: unknown): Promise<WrittenPool> {
  const { action, pool, name: given, dryRun } = isObject(body) ? body : {};
  if (action !== "create" && action !== "update" && action !== "delete") {
    const remedy = 'send {"action": "create", "pool": {...}}';
    throw new NetError("invalid", { tried: "change a pool", said: "no action of create, update, delete", remedy });
  }
  const document = action === "delete" ? undefined : parsed(pool);
  const name = document?.name ?? parsedName(given);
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
  const text = document && textOf(pool);
  if (dryRun !== true) state.writePool(name, text);
  const did =
    dryRun === true ? "nothing" : ({ create: "created", update: "updated", delete: "deleted" } as const)[action];
  return { name, did, ...difference };
}

function documentOf({ body: { document } }: PoolFact): PoolDocument | undefined {
  return document === undefined ? undefined : readDocument(JSON.parse(document));
}

function parsed(pool: unknown): PoolDocument {
  return within("read the pool document", () => readDocument(pool));
}

function parsedName(name: unknown): string {
  return within("delete a pool", () => poolName(name, "name"));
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

import { type CompileOptions, compile } from "./compile.ts";
import type { PoolDocument } from "./document.ts";

/** The changes between two pool definitions, grouped by how they are applied. */
export interface DocumentDifference {
  /** Changes applied through the runtime API. */
  readonly live: readonly string[];
  /** Changes that require a reload. The old worker drains its connections. */
  readonly reload: readonly string[];
}

/** Accepts any certificate name, so that the comparison is the same on every node. */
const NODE_INDEPENDENT_OPTIONS: CompileOptions = { tls: { list: "certificates" }, certificate: (name) => name };

/**
 * Compares two versions of a pool definition, either of which may be absent. Throws a ShapeError if either version is
 * invalid.
 */
export function diffDocuments(before: PoolDocument | undefined, after: PoolDocument | undefined): DocumentDifference {
  const [old, next] = [splitIntoParts(before), splitIntoParts(after)];
  return { live: listChanges(old.live, next.live), reload: listChanges(old.reload, next.reload) };
}

/** Parts of a pool definition by display name. */
type Parts = ReadonlyMap<string, unknown>;

function listChanges(old: Parts, next: Parts): string[] {
  const names = [...new Set([...old.keys(), ...next.keys()])].sort();
  return names.flatMap((name) => {
    const [oldPart, newPart] = [old.get(name), next.get(name)];
    if (Bun.deepEquals(oldPart, newPart)) return [];
    return [`${oldPart === undefined ? "+" : newPart === undefined ? "-" : "~"} ${name}`];
  });
}

function splitIntoParts(document: PoolDocument | undefined): Record<keyof DocumentDifference, Parts> {
  if (document === undefined) return { live: new Map(), reload: new Map() };
  const { frontends, backends } = compile(document, NODE_INDEPENDENT_OPTIONS);
  return {
    live: new Map(document.haproxy.backends.map(({ name, services }) => [`services of ${name}`, services ?? []])),
    reload: new Map<string, unknown>([
      ...frontends.map((frontend) => [`frontend ${frontend.name}`, frontend] as const),
      ...backends.map(({ backend }) => [`backend ${backend.name}`, backend] as const),
    ]),
  };
}

import { type CompileOptions, compile } from "./compile.ts";
import type { PoolDocument } from "./document.ts";

/** What another document changes for who is connected. */
export interface DocumentDifference {
  /** Told to the running process. */
  readonly live: readonly string[];
  /** What needs a new worker, beside which the old one serves its connections to their end. */
  readonly reload: readonly string[];
}

/** Whatever the certificates are, on whichever node. */
const ANYWHERE: CompileOptions = { tls: { list: "certificates" }, certificate: (name) => name };

/** Compares two documents of one pool; undefined for none. Throws a ShapeError for one that can't be served. */
export function differenceOf(before: PoolDocument | undefined, after: PoolDocument | undefined): DocumentDifference {
  const [old, next] = [partsOf(before), partsOf(after)];
  return { live: listChanges(old.live, next.live), reload: listChanges(old.reload, next.reload) };
}

/** Parts of a pool definition by display name. */
type Parts = ReadonlyMap<string, unknown>;

function listChanges(old: Parts, next: Parts): string[] {
  const names = [...new Set([...old.keys(), ...next.keys()])].sort();
  return names.flatMap((name) => {
    const [was, is] = [old.get(name), next.get(name)];
    if (Bun.deepEquals(was, is)) return [];
    return [`${was === undefined ? "+" : is === undefined ? "-" : "~"} ${name}`];
  });
}

function partsOf(document: PoolDocument | undefined): Record<keyof DocumentDifference, Parts> {
  if (document === undefined) return { live: new Map(), reload: new Map() };
  const { frontends, backends } = compile(document, ANYWHERE);
  return {
    live: new Map(document.haproxy.backends.map(({ name, services }) => [`services of ${name}`, services ?? []])),
    reload: new Map<string, unknown>([
      ...frontends.map((frontend) => [`frontend ${frontend.name}`, frontend] as const),
      ...backends.map(({ backend }) => [`backend ${backend.name}`, backend] as const),
    ]),
  };
}

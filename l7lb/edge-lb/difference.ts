import { compile, NODE_INDEPENDENT_OPTIONS } from "./compile.ts";
import type { PoolDocument } from "./document.ts";

/** The changes between two pool definitions, grouped by how they are applied. */
export interface DocumentDifference {
  /** Changes applied through the runtime API. */
  readonly live: readonly string[];
  /** Changes that require a reload. */
  readonly reload: readonly string[];
}

/** Describes the effect of a reload on clients. */
export const RELOAD_EFFECT = "open connections can finish, within the limits l7_drain_ms and l7_max_old_workers";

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
  const { frontends, backends, management } = compile(document, NODE_INDEPENDENT_OPTIONS);
  const { backends: specs = [] } = document.haproxy;
  return {
    live: new Map(specs.map(({ name, services = [], servers = [] }) => [`services of ${name}`, [services, servers]])),
    reload: new Map<string, unknown>([
      ...frontends.map((frontend) => [`frontend ${frontend.name}`, frontend] as const),
      ...backends.map(({ backend: { targets: _, ...backend }, services }) => {
        // Server options are part of the configuration file. Addresses and weights are not.
        const options = new Set(services.flatMap((service) => service.options ?? []));
        return [`backend ${backend.name}`, [backend, options]] as const;
      }),
      ...management.map((listener) => ["stats", listener] as const),
    ]),
  };
}

import type { Files } from "../lib/files.ts";
import { type HaproxyEnvironment, MAPS, type MapName, mapFile } from "./environment.ts";
import type { Pool, Route } from "./pool.ts";

/** The ordered entries of each HAProxy map file. */
export type Maps = Readonly<Record<MapName, readonly (readonly [key: string, value: string])[]>>;

/** The parts of a pool that are stored in maps. */
export type RoutingState = Pick<Pool, "routes" | "applications" | "challenges">;

/**
 * Builds the maps. HAProxy always selects the longest matching prefix, so a route is omitted if a route with a higher
 * weight matches the same requests. If two routes are identical, the first route is used. Application IDs with
 * whitespace are omitted, because HAProxy would parse them as a different ID.
 */
export function buildMaps({ routes, applications, challenges = new Map() }: RoutingState): Maps {
  const byHost = Map.groupBy(routes, ({ host }) => host);
  const lines: Record<"routes" | "loose", [string, string][]> = { routes: [], loose: [] };
  for (const [host, hostRoutes] of byHost) {
    const all = normalizePathCase(hostRoutes);
    const seen = new Set<string>();
    for (const route of all) {
      const key = `${route.ignoreCase} ${route.path}`;
      if (seen.has(key) || all.some((other) => shadows(other, route))) continue;
      seen.add(key);
      lines[route.ignoreCase ? "loose" : "routes"].push([`${host}${route.path}`, route.backend]);
    }
  }
  const wildcards = [...byHost.keys()]
    .filter((host) => host.startsWith("*."))
    .sort((a, b) => b.length - a.length || (a < b ? -1 : 1))
    .map((host) => [host.slice(1), host] as const);
  const validApplications = [...applications].filter(([id]) => !/[\s\p{Cc}]/u.test(id));
  return { ...lines, wildcards, applications: validApplications, challenges: [...challenges] };
}

/**
 * HAProxy searches the case-insensitive map first. If a hostname has a path in that map, all its paths must go there.
 * Otherwise a short path could win over a longer path in the case-sensitive map.
 */
function normalizePathCase(routes: readonly Route[]): readonly Route[] {
  if (!routes.some(({ ignoreCase }) => ignoreCase)) return routes;
  return routes.map((route) => ({ ...route, ignoreCase: true, path: route.path.toLowerCase() }));
}

function shadows(other: Route, route: Route): boolean {
  if (other.weight <= route.weight) return false;
  return other.ignoreCase ? route.path.toLowerCase().startsWith(other.path) : route.path.startsWith(other.path);
}

export function renderMap(lines: Maps[MapName]): string {
  return lines.map(([key, value]) => `${key} ${value}\n`).join("");
}

/** Writes all map files. An absent map is written empty. */
export function writeMaps(files: Files, environment: Pick<HaproxyEnvironment, "maps">, maps: Partial<Maps>): void {
  files.makeDirectory(environment.maps, 0o755);
  for (const name of MAPS) files.replace(mapFile(environment, name), renderMap(maps[name] ?? []), 0o644);
}

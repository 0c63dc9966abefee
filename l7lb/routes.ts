import type { Files } from "../lib/storage/files.ts";
import { type HaproxyEnvironment, MAPS, type MapName, mapFile } from "./environment.ts";
import { type Frontend, NO_BACKEND, type Pool, type Route } from "./pool.ts";
import { encodeNormalPath, UNRESOLVED } from "./request.ts";

/** The ordered entries of each HAProxy map file. */
export type Maps = Readonly<Record<MapName, readonly (readonly [key: string, value: string])[]>>;

/** The parts of a pool that are stored in maps. */
export type RoutingState = Pick<Pool, "routes" | "applications" | "applicationRoutes" | "challenges" | "certified"> &
  Partial<Pick<Pool, "frontends">>;

/**
 * Builds the maps. An application with its own routes is only in the route maps, so that no order of updates exposes
 * its other paths. Application IDs with whitespace are omitted, because HAProxy would parse them as a different ID.
 */
export function buildMaps({
  routes,
  applications,
  applicationRoutes = [],
  challenges = new Map(),
  certified = [],
  frontends = [],
}: RoutingState): Maps {
  const byId = applicationRoutes.map((route) => ({ ...route, host: `@${Buffer.from(route.host).toString("hex")}` }));
  const lines: Record<"routes" | "loose", [string, string][]> = { routes: [], loose: [] };
  for (const { host, path, ignoreCase, backend } of [routes, byId].flatMap(listRouteEntries))
    lines[ignoreCase ? "loose" : "routes"].push([`${host}${path}`, backend]);
  const routedIds = new Set(applicationRoutes.map(({ host }) => host));
  const wildcards = [...new Set(routes.map(({ host }) => host))]
    .filter((host) => host.startsWith("*."))
    .sort((a, b) => b.length - a.length || (a < b ? -1 : 1))
    .map((host) => [host.slice(1), host] as const);
  const validApplications = [...applications].filter(([id]) => !routedIds.has(id) && !/[\s\p{Cc}]/u.test(id));
  // The HTTPS port is missing while another program has it. In the map, `example.com.` stands for `*.example.com`.
  const secure = findHttpsFrontend(frontends) === undefined ? [] : certified;
  const names = secure.map((name) => [name.startsWith("*.") ? `${name.slice(2)}.` : name, "1"] as const);
  return { ...lines, wildcards, applications: validApplications, challenges: [...challenges], certified: names };
}

export function findHttpsFrontend(frontends: Pool["frontends"]): Frontend | undefined {
  return frontends.find(({ by, tls }) => by === "routes" && tls !== undefined);
}

/**
 * Lists the entries among which HAProxy selects the longest prefix. A route is omitted if a route with a higher weight
 * matches the same requests. If any route has a path, each route gets a second entry for its normal form.
 */
export function listRouteEntries(routes: readonly Route[]): Route[] {
  const hasPaths = routes.some(({ path }) => path !== "/");
  return [...Map.groupBy(routes, ({ host }) => host).values()].flatMap((hostRoutes) => {
    const all = normalizePathCase(hostRoutes);
    const visible = all.filter((route) => !all.some((other) => isShadowed(route, other)));
    const entries = hasPaths ? [...visible, ...listNormalEntries(visible)] : visible;
    // The first of two identical routes wins.
    return [...Map.groupBy(entries, ({ path }) => path).values()].flatMap((same) => same.slice(0, 1));
  });
}

/** If a hostname's routing depends on the path, a path without a normal form matches no backend. */
function listNormalEntries(routes: readonly Route[]): readonly Route[] {
  const partial = routes.find(({ path }) => path !== "/");
  const all = partial === undefined ? routes : [{ ...partial, path: UNRESOLVED, backend: NO_BACKEND }, ...routes];
  return normalizePathCase(all.map((route) => ({ ...route, path: encodeNormalPath(route.path) })));
}

/**
 * HAProxy searches the case-insensitive map first. If a hostname has a path in that map, all its paths must go there.
 * Otherwise a short path could win over a longer path in the case-sensitive map.
 */
function normalizePathCase(routes: readonly Route[]): readonly Route[] {
  if (!routes.some(({ ignoreCase }) => ignoreCase)) return routes;
  return routes.map((route) => ({ ...route, ignoreCase: true, path: route.path.toLowerCase() }));
}

export function isShadowed(route: Route, other: Route): boolean {
  if (other.weight <= route.weight) return false;
  return other.ignoreCase
    ? route.path.toLowerCase().startsWith(other.path.toLowerCase())
    : route.path.startsWith(other.path);
}

export function renderMap(lines: Maps[MapName]): string {
  return lines.map(([key, value]) => `${key} ${value}\n`).join("");
}

/** Writes all map files. An absent map is written empty. */
export function writeMaps(files: Files, environment: Pick<HaproxyEnvironment, "maps">, maps: Partial<Maps>): void {
  files.makeDirectory(environment.maps, 0o755);
  for (const name of MAPS) files.replace(mapFile(environment, name), renderMap(maps[name] ?? []), 0o644);
}

import { memoLast, memoWeak } from "../lib/collections/memo.ts";
import type { SharedClaim } from "../lib/net/bindings.ts";
import type { Balancer } from "./balancer.ts";
import { endpointOf, type Pool, type Server } from "./pool.ts";
import type { ObservedServer } from "./worker-servers.ts";

/** A part of the configuration that cannot be served as requested. */
export interface PoolProblem {
  /** The affected application or backend. */
  readonly object: string;
  /** The label name, or the field path in a pool definition. */
  readonly at?: string;
  readonly problem: string;
  readonly remedy: string;
  /** True for a harmless difference. `l7 ls` and `l7 check` list notes, but `status` ignores them. */
  readonly isNote?: boolean;
  /** True if a port is closed because the load balancer cannot enforce a rule that may restrict access. */
  readonly isBlocked?: boolean;
}

/** A load balancer's status, for the API and diagnosis. */
export interface PoolReport {
  readonly name: string;
  readonly pool: () => Pool;
  /** Returns undefined until the initial sync completes. */
  readonly balancer: () => Balancer | undefined;
  readonly problems: () => Iterable<PoolProblem>;
  /** Returns the invalid label because of which a requested hostname has no route. */
  readonly findClosure?: (host: string) => PoolProblem | undefined;
  /** Returns the names that several groups serve without a binding. */
  readonly sharedClaims?: () => readonly SharedClaim[];
}

/** All layer 7 load balancers on this node. */
export interface L7State {
  readonly pools: () => Iterable<PoolReport>;
  /** The hostnames of the served certificates, keyed by file. */
  readonly certificates: () => ReadonlyMap<string, readonly string[]>;
}

/** A server's state in HAProxy. `missing` means that the server has not been added yet. */
export type ServerState = "ok" | "missing" | "differs" | "unknown";

/** A server's desired state and whether HAProxy matches it. */
export interface ServerEntry
  extends Partial<Pick<ObservedServer, "health" | "lastCheck" | "connectError">>,
    Pick<Server, "reason" | "isLost" | "sharedFrom" | "source"> {
  readonly task: string;
  readonly ip: string;
  readonly port: number;
  readonly weight: number;
  readonly haproxy: ServerState;
}

export interface BackendEntry {
  readonly name: string;
  readonly mode: string;
  /** The routes and ports for this backend, such as `shop.example/cart` or `:10101`. */
  readonly reachedBy: readonly string[];
  readonly servers: readonly ServerEntry[];
}

/** Lists a pool's backends and compares each server with HAProxy's state. */
export function listBackendEntries({ pool, balancer }: Pick<PoolReport, "pool" | "balancer">): BackendEntry[] {
  const { backends, routes, frontends } = balancer()?.pool() ?? pool();
  const routesByBackend = new Map<string, string[]>();
  const addRoute = (backend: string, route: string): void => void routesByBackend.getOrInsert(backend, []).push(route);
  for (const { backend, host, path } of routes) addRoute(backend, path === "/" ? host : `${host}${path}`);
  for (const { fallback, address, port, rules = [] } of frontends) {
    const listener = `${address}:${port}`;
    if (fallback !== undefined) addRoute(fallback, listener);
    for (const { backend, host = "*", pathBegin = "" } of rules) addRoute(backend, `${listener} ${host}${pathBegin}`);
  }
  // One backend serves the routes of all groups that share them.
  for (const { name, servers } of backends.values())
    for (const other of new Set(servers.flatMap(({ sharedFrom }) => sharedFrom ?? [])))
      for (const route of routesByBackend.get(name) ?? []) addRoute(other, route);
  return [...backends.values()].map(({ name, mode, servers }) => {
    const observed = balancer()?.serversOf(name);
    return {
      name,
      mode,
      reachedBy: [...new Set(routesByBackend.get(name) ?? [])],
      servers: compareServers(servers)(observed),
    };
  });
}

/** Most backends are unchanged between two calls. */
const compareServers = memoWeak((servers: readonly Server[]) =>
  memoLast((observed: ReadonlyMap<string, ObservedServer> | undefined): readonly ServerEntry[] =>
    servers.map((server) => buildServerEntry(server, observed)),
  ),
);

function buildServerEntry(server: Server, observed: ReadonlyMap<string, ObservedServer> | undefined): ServerEntry {
  const { task, ip, port, weight, reason, isLost, sharedFrom, source } = server;
  const notes = {
    ...(reason !== undefined && { reason }),
    ...(isLost && { isLost }),
    ...(sharedFrom && { sharedFrom }),
    ...(source && { source }),
  };
  const entry = { task, ip, port, weight, ...notes };
  if (observed === undefined) return { ...entry, haproxy: "unknown" };
  const found = observed.get(endpointOf(server));
  if (found === undefined) return { ...entry, haproxy: "missing" };
  const { weight: actual, ...health } = found;
  return { ...entry, haproxy: actual === weight ? "ok" : "differs", ...health };
}

/** Returns true if the server should receive traffic, and HAProxy neither lacks it nor has marked it down. */
export function isInService({ weight, health, haproxy }: ServerEntry): boolean {
  return weight > 0 && !["missing", "differs"].includes(haproxy) && health !== "down" && health !== "starting";
}

/** Explains why a server receives no traffic. */
export function explainServer({ weight, health, haproxy, lastCheck, reason }: ServerEntry): string {
  if (weight === 0) return reason ?? "terminating, unhealthy or drained";
  if (haproxy !== "ok") return "not yet updated in HAProxy";
  if (lastCheck !== undefined)
    return `${health === "starting" ? "no check passed yet" : "down"}, last check: ${lastCheck}`;
  return health === "starting" ? "waiting for its first health check" : "down";
}

/** Explains why a backend that has tasks cannot serve requests. Returns undefined if it can, or if it has no tasks. */
export function explainOutage({ servers }: BackendEntry): string | undefined {
  // A failed check is more informative than a task that is being removed.
  const example = servers.find(({ lastCheck }) => lastCheck !== undefined) ?? servers[0];
  if (example === undefined || servers.some(isInService)) return undefined;
  const count = servers.length === 1 ? "the only task is not" : `none of the ${servers.length} tasks is`;
  return `${count} in service (${endpointOf(example)}: ${explainServer(example)})`;
}

export function formatPoolProblem({ object, at, problem, remedy, isNote }: PoolProblem): string {
  return `${isNote ? "note:" : "!"} ${object}${at ? `, ${at}` : ""}: ${problem}; ${remedy}`;
}

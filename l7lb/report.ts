import type { Balancer } from "./balancer.ts";
import type { Pool } from "./pool.ts";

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
}

/** A load balancer's status, for the API and diagnosis. */
export interface PoolReport {
  readonly name: string;
  readonly pool: () => Pool;
  /** Returns undefined until the initial sync completes. */
  readonly balancer: () => Balancer | undefined;
  readonly problems: () => Iterable<PoolProblem>;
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
export interface ServerEntry {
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
  const { backends, routes, frontends } = pool();
  const routesByBackend = new Map<string, string[]>();
  const addRoute = (backend: string, route: string): void =>
    void routesByBackend.set(backend, [...(routesByBackend.get(backend) ?? []), route]);
  for (const { backend, host, path } of routes) addRoute(backend, path === "/" ? host : `${host}${path}`);
  for (const { fallback, address, port, rules = [] } of frontends) {
    const listener = `${address}:${port}`;
    if (fallback !== undefined) addRoute(fallback, listener);
    for (const { backend, host = "*", pathBegin = "" } of rules) addRoute(backend, `${listener} ${host}${pathBegin}`);
  }
  return [...backends.values()].map(({ name, mode, servers }) => {
    const slots = balancer()?.slotsOf(name);
    return {
      name,
      mode,
      reachedBy: [...new Set(routesByBackend.get(name) ?? [])],
      servers: servers.map(({ task, ip, port, weight }) => {
        const slot = slots?.find((each) => each?.ip === ip && each.port === port);
        const isInSync = slot !== undefined && slot.weight === weight;
        const haproxy = slots === undefined ? "unknown" : isInSync ? "ok" : slot === undefined ? "missing" : "differs";
        return { task, ip, port, weight, haproxy } as const;
      }),
    };
  });
}

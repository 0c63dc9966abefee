import type { Balancer } from "./balancer.ts";
import type { Pool } from "./pool.ts";

/** Something that is asked for and can't be served, or not so. */
export interface PoolProblem {
  /** The application or backend that it concerns. */
  readonly object: string;
  /** The label, or the place in a document. */
  readonly at?: string;
  readonly problem: string;
  readonly remedy: string;
}

/** A balancer of this node, as the API and the diagnosis see it. */
export interface PoolReport {
  readonly name: string;
  readonly pool: () => Pool;
  /** Undefined until it is known what there is to balance. */
  readonly balancer: () => Balancer | undefined;
  readonly problems: () => Iterable<PoolProblem>;
}

/** All balancers of this node. */
export interface L7State {
  readonly pools: () => Iterable<PoolReport>;
  /** Names in the certificates that are shown, by file. */
  readonly certificates: () => ReadonlyMap<string, readonly string[]>;
}

/** How the running process has a server: `missing` while it hasn't been told yet. */
export type ServerState = "ok" | "missing" | "differs" | "unknown";

/** A server as it should be, and as the process has it. */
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
  /** Host names with their paths, and ports: `shop.example/cart`, `:10101`. */
  readonly reachedBy: readonly string[];
  readonly servers: readonly ServerEntry[];
}

/** The backends of a pool, each compared with what its process has. */
export function backendEntries({ pool, balancer }: Pick<PoolReport, "pool" | "balancer">): BackendEntry[] {
  const { backends, routes, frontends } = pool();
  const ways = new Map<string, string[]>();
  const lead = (backend: string, way: string): void => void ways.set(backend, [...(ways.get(backend) ?? []), way]);
  for (const { backend, host, path } of routes) lead(backend, path === "/" ? host : `${host}${path}`);
  for (const { fallback, address, port, rules = [] } of frontends) {
    const place = `${address}:${port}`;
    if (fallback !== undefined) lead(fallback, place);
    for (const { backend, host = "*", pathBegin = "" } of rules) lead(backend, `${place} ${host}${pathBegin}`);
  }
  return [...backends.values()].map(({ name, mode, servers }) => {
    const slots = balancer()?.slotsOf(name);
    return {
      name,
      mode,
      reachedBy: [...new Set(ways.get(name) ?? [])],
      servers: servers.map(({ task, ip, port, weight }) => {
        const slot = slots?.find((each) => each?.ip === ip && each.port === port);
        const isThere = slot !== undefined && slot.weight === weight;
        const haproxy = slots === undefined ? "unknown" : isThere ? "ok" : slot === undefined ? "missing" : "differs";
        return { task, ip, port, weight, haproxy } as const;
      }),
    };
  });
}

import { formatIp, tryParseIp } from "../lib/address.ts";
import type { Config } from "./config.ts";
import type { Listener, ManagementListener, Pool } from "./pool.ts";
import type { Refusal } from "./refusal.ts";

/**
 * Tests whether HAProxy could bind a listener, and returns the errno name if it could not. With `isShared`, HAProxy's
 * own sockets do not conflict.
 */
export type ProbeListener = (listener: Listener, isShared: boolean) => string | undefined;

/**
 * Records the listeners of each pool on a node. HAProxy binds with SO_REUSEPORT, so two pools that start together would
 * otherwise both get a port and each receive half of its connections.
 */
export class PortClaims {
  readonly #listeners = new Map<string, ReadonlyMap<number, readonly Listener[]>>();

  /** Replaces a pool's claims. */
  set(pool: string, listeners: readonly Listener[]): void {
    if (listeners.length === 0) this.#listeners.delete(pool);
    else
      this.#listeners.set(
        pool,
        Map.groupBy(listeners, ({ port }) => port),
      );
  }

  /** Returns a claim of another pool that conflicts with the listener, if there is one. */
  findHolder(pool: string, listener: Listener): { readonly pool: string; readonly claim: Listener } | undefined {
    for (const [name, claims] of this.#listeners) {
      const claim = name === pool ? undefined : claims.get(listener.port)?.find((each) => overlaps(each, listener));
      if (claim !== undefined) return { pool: name, claim };
    }
    return undefined;
  }
}

export function listListeners({ frontends, management = [] }: Pool): Listener[] {
  return [...management, ...frontends];
}

/** Lists the listeners of a configuration, under their names in HAProxy. */
export function readListeners({ sections }: Config): Listener[] {
  return sections.flatMap((section) => {
    const [, name, host = "", port] = /^frontend (\S+)\n {2}bind '?\[?(.*?)\]?'?:(\d+)(?: |$)/m.exec(section) ?? [];
    const ip = tryParseIp(host);
    return name === undefined ? [] : [{ name, address: ip === undefined ? "" : formatIp(ip), port: Number(port) }];
  });
}

function isWildcard({ address }: Listener): boolean {
  return ["", "0.0.0.0", "::"].includes(address);
}

/**
 * Omits listeners that repeat another listener of the pool, because HAProxy would split the connections between them.
 * Frontends take precedence. A specific address does not repeat a wildcard, because the kernel prefers it.
 */
export function withoutDuplicates(pool: Pool): { pool: Pool; duplicates: Refusal[] } {
  const holders = new Map<string, string>();
  const duplicates: Refusal[] = [];
  const isFirst = (listener: Listener & Pick<ManagementListener, "isOptional">): boolean => {
    const { name, address, port, isOptional } = listener;
    const ipv4 = isWildcard(listener) && address !== "::" ? ["0.0.0.0"] : [];
    const keys = [...ipv4, address === "" ? "::" : address].map((each) => `${each} ${port}`);
    const holder = keys.map((key) => holders.get(key)).find((each) => each !== undefined);
    if (holder === undefined) for (const key of keys) holders.set(key, name);
    else if (isOptional !== true) {
      const problem = `port ${port} is already used by the listener ${holder} of the same pool`;
      duplicates.push({ backend: name, problem, remedy: "give each listener its own port" });
    }
    return holder === undefined;
  };
  const frontends = pool.frontends.filter(isFirst);
  return { pool: { ...pool, frontends, management: (pool.management ?? []).filter(isFirst) }, duplicates };
}

export function overlaps(a: Listener, b: Listener): boolean {
  return a.port === b.port && (isWildcard(a) || isWildcard(b) || a.address === b.address);
}

export interface PortContext {
  readonly pool: string;
  /** The listeners that the pool's HAProxy holds, by port. */
  readonly bound: ReadonlyMap<number, readonly Listener[]>;
  readonly claims: PortClaims;
  readonly probe: ProbeListener;
}

/** Returns the reason why HAProxy cannot open a listener, or undefined if it can. */
export function findObstacle(listener: Listener, context: PortContext): Omit<Refusal, "backend"> | undefined {
  const { address, port } = listener;
  const own = context.bound.get(port) ?? [];
  if (own.some((each) => each.address === address)) return undefined;
  const holder = context.claims.findHolder(context.pool, listener);
  if (holder !== undefined) {
    const { setting } = holder.claim;
    const remedy = `choose another port, or ${setting ? `change ${setting}` : "place the two pools on different nodes"}`;
    return {
      problem: `port ${port} on this node is in use by ${setting ? `the setting ${setting}` : `pool ${holder.pool}`}`,
      remedy,
    };
  }
  const error = context.probe(
    listener,
    own.some((each) => overlaps(each, listener)),
  );
  if (error === undefined) return undefined;
  if (error === "EADDRINUSE") {
    const remedy = "stop that program to hand the port over, or choose another port";
    return { problem: `port ${port} on this node is in use by another program`, remedy };
  }
  const reason = error === "EADDRNOTAVAIL" ? `this node does not have the address ${address}` : error;
  return { problem: `port ${port} cannot be opened: ${reason}`, remedy: "choose another address or port" };
}

/** Omits the listeners that cannot be opened, because a single bind failure prevents a worker from starting. */
export function withAvailablePorts(pool: Pool, context: PortContext): { pool: Pool; blocked: Map<Listener, Refusal> } {
  const blocked = new Map<Listener, Refusal>();
  const isAvailable = (listener: Listener, subject: string, isNote: boolean): boolean => {
    const obstacle = findObstacle(listener, context);
    if (obstacle !== undefined) blocked.set(listener, { backend: subject, ...obstacle, ...(isNote && { isNote }) });
    return obstacle === undefined;
  };
  const management = (pool.management ?? []).filter((each) => isAvailable(each, each.name, each.isOptional === true));
  const frontends = pool.frontends.filter((each) => isAvailable(each, each.fallback ?? each.name, false));
  return { pool: { ...pool, management, frontends }, blocked };
}

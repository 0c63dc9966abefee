import type { Frontend, Listener, ManagementListener, Pool } from "./pool.ts";

export interface SharedListenerOptions {
  readonly management: readonly ManagementListener[];
  /** The listeners of the other pools on this node. */
  readonly others: readonly Listener[];
}

/**
 * Adapts the label pool's shared ports to this node. A shared port that no label uses is left to a pool that requests
 * it. Otherwise the port stays open, so that the first application needs no new listener.
 */
export function adaptSharedListeners(pool: Pool, { management, others }: SharedListenerOptions): Pool {
  const isRequested = ({ port }: Listener): boolean => others.some((other) => other.port === port);
  const frontends = pool.frontends.filter((frontend) => !isUnused(frontend, pool) || !isRequested(frontend));
  return {
    ...pool,
    frontends,
    management: management.filter((each) => each.isOptional !== true || !isRequested(each)),
  };
}

function isUnused({ by, fallback, backendRules = [] }: Frontend, { routes, applications }: Pool): boolean {
  if (fallback !== undefined || backendRules.length > 0) return false;
  return (by === "routes" && routes.length === 0) || (by === "application" && applications.size === 0);
}

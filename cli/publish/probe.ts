import type { PoolEntry } from "../../l7lb/api/l7.ts";
import { tryConnect } from "../../l7lb/connect-errors.ts";
import { isInService } from "../../l7lb/report.ts";
import { listHostnames, type Request } from "./hostnames.ts";

const MAX_PROBED_TASKS = 8;

type Backend = PoolEntry["backends"][number];

/**
 * Adds the connection errors that the agent would learn only from a failed request. `reachable` collects the backends
 * that need no further probe.
 */
export function probeBackends(
  backends: readonly Backend[],
  requests: readonly Request[],
  reachable: Set<string>,
): Promise<Backend[]> {
  const requested = new Set(requests.map(({ hostname }) => hostname));
  const probe = async (backend: Backend): Promise<Backend> => {
    if (reachable.has(backend.name) || listHostnames(backend).isDisjointFrom(requested)) return backend;
    const errors = await Promise.all(backend.servers.filter(isInService).slice(0, MAX_PROBED_TASKS).map(tryConnect));
    if (errors.includes(undefined)) reachable.add(backend.name);
    const [connectError] = errors;
    if (connectError === undefined || reachable.has(backend.name)) return backend;
    return { ...backend, servers: backend.servers.map((server) => ({ connectError, ...server })) };
  };
  return Promise.all(backends.map(probe));
}

import type { TaskFact } from "../../facts/fact.ts";
import type { TaskPort } from "../../facts/task.ts";
import type { Server } from "../pool.ts";
import { type DefinedCheck, listTaskPorts, selectEndpoint } from "./application.ts";

/**
 * New servers wait for their first health check only if the check interval is at most this many seconds. If the
 * interval is longer, a new server gets traffic immediately, because waiting could keep it idle for a minute. If that
 * server is not listening yet, HAProxy retries the request on another server.
 */
const MAX_INITIAL_CHECK_WAIT_S = 5;
/** The default server weight. */
const WEIGHT = 1;

/** A task and its load balancing state. */
export interface Instance {
  readonly fact: TaskFact;
  /** True if the task runs on this node. */
  readonly isOwn: boolean;
  /** True if the task must not receive new connections. */
  readonly isDrained: boolean;
}

/** Returns undefined if no task has a TCP port at this index. */
export function buildServers(
  instances: readonly Instance[],
  index: number,
  checkIndex: number,
  check: DefinedCheck | undefined,
): Server[] | undefined {
  const found = instances.flatMap(({ fact, isOwn, isDrained }) => {
    const ports: readonly (TaskPort | undefined)[] = listTaskPorts(fact.body);
    const port = ports[index];
    const checked = check === undefined || checkIndex === index ? undefined : ports[checkIndex];
    return port?.protocol === "tcp" ? [{ fact, port, checked, isOwn, isDrained }] : [];
  });
  if (found.length === 0) return undefined;
  const servers = new Map<string, Server>();
  for (const { fact, port, checked, isOwn, isDrained } of found) {
    const endpoint = selectEndpoint(fact, port, isOwn);
    if (endpoint === undefined) continue;
    const key = `${endpoint.ip} ${endpoint.port}`;
    // A terminating task's address may already belong to a new task.
    if ((servers.get(key)?.weight ?? 0) > 0) continue;
    const checkPort = checked && selectEndpoint(fact, checked, isOwn)?.port;
    servers.set(key, {
      ...endpoint,
      weight: isDrained ? 0 : WEIGHT,
      task: fact.body.id,
      ...(checkPort !== undefined && { checkPort }),
      ...((check?.intervalSeconds ?? Number.POSITIVE_INFINITY) <= MAX_INITIAL_CHECK_WAIT_S &&
        fact.body.health !== "healthy" && { mustProve: true }),
    });
  }
  return [...servers.values()];
}

import { explainUnprotected } from "../../inventory/reach.ts";
import { isReachable } from "../../inventory/reachable.ts";
import type { RegisteredTask } from "../../inventory/task.ts";
import { directive } from "../directive.ts";
import type { Server } from "../pool.ts";
import type { Admission } from "./admission.ts";
import { type DefinedCheck, listTaskPorts, selectEndpoint } from "./application.ts";

/** The default server weight. */
const WEIGHT = 1;

/** A task and its load balancing state. */
export interface Instance extends Admission {
  readonly fact: RegisteredTask;
  /** True if the task runs on this node. */
  readonly isOwn: boolean;
}

/** Returns undefined if no task has a TCP port at this index. */
export function buildServers(
  instances: readonly Instance[],
  index: number,
  checkIndex: number,
  check: DefinedCheck | undefined,
  followsMode: boolean,
): Server[] | undefined {
  const found = instances.flatMap((instance) => {
    const ports = listTaskPorts(instance.fact.body);
    const port = ports[index];
    const checked = check === undefined || checkIndex === index ? undefined : ports[checkIndex];
    return port?.protocol === "tcp" ? [{ instance, port, checked }] : [];
  });
  if (found.length === 0) return undefined;
  const servers = new Map<string, Server>();
  for (const { instance, port, checked } of found) {
    const { fact, isOwn } = instance;
    const route = { isOwn, followsMode };
    const endpoint = selectEndpoint(fact, port, route);
    if (endpoint === undefined) continue;
    const key = `${endpoint.ip} ${endpoint.port}`;
    // A terminating task's address may already belong to a new task.
    if ((servers.get(key)?.weight ?? 0) > 0) continue;
    const checkPort = checked && selectEndpoint(fact, checked, route)?.port;
    servers.set(key, {
      ...endpoint,
      ...buildServerState(instance, check !== undefined),
      task: fact.body.id,
      ...(!isReachable(fact) && instance.reason === undefined && { isLost: true }),
      ...(checkPort !== undefined && { checkPort }),
    });
  }
  return [...servers.values()];
}

/** Returns the reason if the required encryption keeps one of the tasks from being a server. */
export function findUnprotected(instances: readonly Instance[], index: number) {
  for (const { fact, isOwn } of instances) {
    const port = fact.body.unprotected && listTaskPorts(fact.body)[index];
    const refusal = port && explainUnprotected(fact.body, port, { isOwn, followsMode: true });
    if (refusal !== undefined) return { ...refusal, problem: `a task gets no traffic: ${refusal.problem}` };
  }
  return undefined;
}

function buildServerState(
  { reason, isProvable, mustProve, skipsCheck }: Admission,
  hasCheck: boolean,
): Pick<Server, "weight" | "reason" | "mustProve" | "options"> {
  const options = hasCheck && skipsCheck === true ? { options: directive`no-check` } : {};
  const isChecked = hasCheck && skipsCheck !== true;
  if (reason === undefined)
    return { weight: WEIGHT, ...options, ...(isChecked && mustProve === true && { mustProve }) };
  return isChecked && isProvable === true ? { weight: WEIGHT, mustProve: true } : { weight: 0, reason, ...options };
}

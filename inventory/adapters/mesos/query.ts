import { messageOf, NetError } from "../../../lib/error.ts";
import { asList, readMember } from "../../../lib/formats/lenient-json.ts";
import { type Caller, callMesos, readBody, readHttpError, VIEW_PERMISSIONS } from "./http.ts";

export interface QueryLimits {
  /** Timeout for the response headers. */
  readonly answerMs: number;
  /** Timeout for the whole request. */
  readonly callMs: number;
  /** Maximum response size. */
  readonly bodyBytes: number;
}

export const DEFAULT_QUERY_LIMITS: QueryLimits = { answerMs: 5_000, callMs: 30_000, bodyBytes: 64 * 1024 * 1024 };

/** The operator API of a Mesos agent or master. */
export interface MesosServer {
  readonly caller: Caller;
  /** Base URL, such as `http://10.0.0.5:5051`. */
  readonly base: string;
  readonly signal?: AbortSignal;
  readonly limits?: Partial<QueryLimits>;
}

/** Makes a call that has a single response, and returns its body. Throws a NetError. */
export async function queryMesos(server: MesosServer, type: string, fields: object = {}): Promise<Uint8Array> {
  const { caller, base } = server;
  const { answerMs, callMs, bodyBytes } = { ...DEFAULT_QUERY_LIMITS, ...server.limits };
  const url = `${base.replace(/\/+$/, "")}/api/v1`;
  const timeout = new AbortController();
  const cancel = caller.clock.schedule(callMs, () => timeout.abort(new Error(`timed out after ${callMs} ms`)));
  const signal = server.signal === undefined ? timeout.signal : AbortSignal.any([server.signal, timeout.signal]);
  try {
    const answer = await callMesos(caller, { url, type, fields, timeoutMs: answerMs, signal });
    if (answer.status !== 200) throw await readHttpError(answer, url);
    return await readBody(answer, url, bodyBytes);
  } catch (error) {
    if (error instanceof NetError) throw error;
    const reason = messageOf(timeout.signal.aborted ? timeout.signal.reason : error);
    const remedy = "check that the Mesos agent is running; tasks keep their last known state";
    throw new NetError("unavailable", { tried: `read the ${type} of ${url}`, reason, remedy, cause: error });
  } finally {
    cancel();
  }
}

export async function queryMesosJson(server: MesosServer, type: string, fields: object = {}): Promise<unknown> {
  return parseResponse(await queryMesos(server, type, fields), type);
}

export function parseResponse(body: Uint8Array, type: string): unknown {
  try {
    return JSON.parse(new TextDecoder().decode(body));
  } catch (error) {
    const tried = `read the Mesos agent's response to ${type}`;
    const remedy = "set mesos_agent to the URL of this node's Mesos agent";
    throw new NetError("invalid", { tried, reason: messageOf(error), remedy, cause: error });
  }
}

const RUNNING_TASKS_METRIC = { agent: "slave/tasks_running", master: "master/tasks_running" } as const;

/** Checks a server that lists no tasks, and returns an error if it has some. ACLs filter lists, but not metrics. */
export async function checkEmptyTaskList(server: MesosServer, role: "agent" | "master"): Promise<NetError | undefined> {
  // A proxy may not allow this call, and the list is then the only information.
  const response = await queryMesosJson(server, "GET_METRICS", { get_metrics: {} }).catch(() => undefined);
  const hasTasks = asList(readMember(response, "get_metrics", "metrics")).some(
    (metric) => readMember(metric, "name") === RUNNING_TASKS_METRIC[role] && Number(readMember(metric, "value")) > 0,
  );
  if (!hasTasks) return undefined;
  return new NetError("invalid", {
    tried: `see the tasks of ${server.base}`,
    reason: `the Mesos ${role} has running tasks, but lists none`,
    remedy: `${VIEW_PERMISSIONS} in the ACLs of the Mesos ${role}`,
  });
}

import { type BackendEntry, backendEntries, type PoolReport } from "../../l7lb/report.ts";
import { readQuery } from "../query.ts";
import type { ApiState } from "../state.ts";
import type { Condition, L7Row, L7View } from "./shape.ts";
import { CONDITIONS } from "./shape.ts";
import { byText, hasWords, readWindow, rowsOf, WINDOW_KEYS } from "./window.ts";

const DAY_MS = 86_400_000;
/** A certificate that expires within this period is overdue for renewal. */
const SOON_MS = 14 * DAY_MS;

/** Lists the local layer 7 backends, failing ones first, and the certificates. */
export function l7View(state: ApiState, query: URLSearchParams): L7View {
  const window = readWindow(readQuery(query, WINDOW_KEYS));
  const pools = [...(state.l7()?.pools() ?? [])];
  const found = pools
    .flatMap((pool) => backendEntries(pool).map((backend) => rowOf(pool, backend)))
    .filter(({ backend, pool, reachedBy, tasks }) => hasWords(window.words, [backend, pool, ...reachedBy, ...tasks]))
    .sort((a, b) => CONDITIONS.indexOf(a.condition) - CONDITIONS.indexOf(b.condition) || byText(a.backend, b.backend));
  const tls = state.tls();
  const conditionOf = (until: number): Condition => {
    const left = until - state.now();
    if (left < 0) return "failing";
    return left < SOON_MS ? "degraded" : "ok";
  };
  return {
    ...rowsOf(found, window, (row) => row),
    certificates: (tls?.certificates ?? [])
      .map(({ file, names, until }) => ({ file, names, until, condition: conditionOf(until) }))
      .sort((a, b) => a.until - b.until),
    problems: [
      ...pools.flatMap((pool) => [...pool.problems()]),
      ...(tls?.problems ?? []).map(({ file, problem, remedy }) => ({ object: file, problem, remedy })),
    ].map(({ object, problem, remedy }) => ({ object, problem, remedy })),
  };
}

function rowOf({ name: pool, balancer }: PoolReport, { name, reachedBy, servers }: BackendEntry): L7Row {
  const ready = servers.filter(({ weight, haproxy }) => weight > 0 && haproxy !== "missing").length;
  const failure = balancer()?.failure;
  const late = servers.some(({ haproxy }) => haproxy === "missing" || haproxy === "differs");
  const [condition, state]: readonly [Condition, string] =
    ready === 0
      ? ["failing", servers.length === 0 ? "no running tasks" : "no available tasks"]
      : failure !== undefined || late
        ? ["degraded", failure ?? "HAProxy update pending"]
        : ["ok", "ok"];
  const tasks = [...new Set(servers.map(({ task }) => task))];
  return { pool, backend: name, reachedBy, condition, state, ready, servers: servers.length, tasks };
}

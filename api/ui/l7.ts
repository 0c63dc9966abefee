import {
  type BackendEntry,
  explainOutage,
  isInService,
  listBackendEntries,
  type PoolReport,
} from "../../l7lb/report.ts";
import { compareText } from "../../lib/compare-text.ts";
import { readQuery } from "../query.ts";
import type { ApiState } from "../state.ts";
import type { Condition, L7Row, L7View } from "./shape.ts";
import { CONDITIONS } from "./shape.ts";
import { hasWords, paginateRows, readWindow, WINDOW_KEYS } from "./window.ts";

const DAY_MS = 86_400_000;
/** A certificate that expires within this period is overdue for renewal. */
const EXPIRY_WARNING_MS = 14 * DAY_MS;

/** Lists the local layer 7 backends, failing ones first, and the certificates. */
export function l7View(state: ApiState, query: URLSearchParams): L7View {
  const window = readWindow(readQuery(query, WINDOW_KEYS));
  const pools = [...(state.l7()?.pools() ?? [])];
  const found = pools
    .flatMap((pool) => listBackendEntries(pool).map((backend) => toL7Row(pool, backend)))
    .filter(({ backend, pool, reachedBy, tasks }) => hasWords(window.words, [backend, pool, ...reachedBy, ...tasks]))
    .sort(
      (a, b) => CONDITIONS.indexOf(a.condition) - CONDITIONS.indexOf(b.condition) || compareText(a.backend, b.backend),
    );
  const tls = state.tls();
  const assessExpiry = (until: number): Condition => {
    const remainingMs = until - state.now();
    if (remainingMs < 0) return "failing";
    return remainingMs < EXPIRY_WARNING_MS ? "degraded" : "ok";
  };
  return {
    ...paginateRows(found, window, (row) => row),
    certificates: (tls?.certificates ?? [])
      .map(({ file, names, until }) => ({ file, names, until, condition: assessExpiry(until) }))
      .sort((a, b) => a.until - b.until),
    problems: [
      ...pools.flatMap((pool) => [...pool.problems()].filter(({ isNote }) => isNote !== true)),
      ...(tls?.problems ?? []).map(({ file, problem, remedy }) => ({ object: file, problem, remedy })),
    ].map(({ object, problem, remedy }) => ({ object, problem, remedy })),
  };
}

function toL7Row({ name: pool, balancer }: PoolReport, backend: BackendEntry): L7Row {
  const { name, reachedBy, servers } = backend;
  const ready = servers.filter(
    (server) => isInService(server) && !["missing", "unknown"].includes(server.haproxy),
  ).length;
  const failure = balancer()?.failure;
  const isUpdatePending = servers.some(({ haproxy }) => haproxy === "missing" || haproxy === "differs");
  const [condition, state]: readonly [Condition, string] =
    ready === 0
      ? ["failing", servers.length === 0 ? "no running tasks" : (explainOutage(backend) ?? "not configured in HAProxy")]
      : failure !== undefined || isUpdatePending
        ? ["degraded", failure ?? "HAProxy update pending"]
        : ["ok", "ok"];
  const tasks = [...new Set(servers.map(({ task }) => task))];
  return { pool, backend: name, reachedBy, condition, state, ready, servers: servers.length, tasks };
}

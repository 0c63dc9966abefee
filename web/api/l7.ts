import { readQuery } from "../../agent/http/query.ts";
import type { ApiState } from "../../agent/http/state.ts";
import type { RegisteredTask } from "../../inventory/task.ts";
import { L7_STATE, TLS_STATE } from "../../l7lb/agent/state.ts";
import { buildL7TraceBody } from "../../l7lb/api/l7.ts";
import { endpointOf } from "../../l7lb/pool.ts";
import {
  type BackendEntry,
  explainOutage,
  explainServer,
  isInService,
  listBackendEntries,
  type PoolReport,
  type ServerEntry,
} from "../../l7lb/report.ts";
import { compareText } from "../../lib/text/compare.ts";
import { buildLink } from "./link.ts";
import { indexTasksById, toProblems } from "./problems.ts";
import type { Hop, L7RouteView, L7Row, L7View, OptionalLink, ServerRow } from "./shape.ts";
import {
  type Assessment,
  assessAs,
  assessBackends,
  assessFindings,
  combine,
  OK,
  rankCondition,
  toVerdict,
  Verdicts,
} from "./verdicts.ts";
import { hasWords, paginateRows, readWindow, sortRows, WINDOW_KEYS } from "./window.ts";

const MAX_LISTED_TASKS = 3;
const MAX_LISTED_SERVERS = 200;

interface Server {
  readonly entry: ServerEntry;
  readonly fact: RegisteredTask | undefined;
  readonly assessment: Assessment;
}

interface Application {
  readonly row: L7Row;
  readonly assessment: Assessment;
  readonly servers: readonly Server[];
}

/** Lists the local layer 7 backends, failing ones first. */
export function listApplications(state: ApiState, verdicts: Verdicts): Application[] {
  return [...(L7_STATE.read(state)?.pools() ?? [])]
    .flatMap((pool) => listBackendEntries(pool).map((backend) => toApplication(pool, backend, state, verdicts)))
    .sort((a, b) => rankCondition(a.row) - rankCondition(b.row) || compareText(a.row.backend, b.row.backend));
}

export function l7View(state: ApiState, query: URLSearchParams): L7View {
  const window = readWindow(readQuery(query, WINDOW_KEYS));
  const verdicts = new Verdicts(state);
  const found = listApplications(state, verdicts).filter(({ row: { backend, pool, routes }, servers }) =>
    hasWords(window.words, [
      backend,
      pool,
      ...routes.map(({ text }) => text),
      ...servers.map(({ entry }) => entry.task),
    ]),
  );
  const sorted = sortRows(found, window, {
    name: ({ row }) => row.backend,
    state: ({ row }) => rankCondition(row),
    routes: ({ row }) => row.routes[0]?.text ?? "",
    servers: ({ row }) => row.ready,
    pool: ({ row }) => row.pool,
  });
  const tls = TLS_STATE.read(state);
  const pools = [...(L7_STATE.read(state)?.pools() ?? [])];
  return {
    ...paginateRows(sorted, window, ({ row }) => row),
    certificates: (tls?.certificates ?? [])
      .map(({ file, names, until }) => {
        return { file, names, until, ...toVerdict(assessFindings(verdicts.about("certificate", file))) };
      })
      .sort((a, b) => a.until - b.until),
    problems: [
      ...pools.flatMap((pool) => [...pool.problems()].filter(({ isNote }) => isNote !== true)),
      ...(tls?.problems ?? []).map(({ file, problem, remedy }) => ({ object: file, problem, remedy })),
    ].map(({ object, problem, remedy }) => ({ object, problem, remedy })),
  };
}

/** Returns the applications that serve `url` with a trace of the request, or the one named by `pool` and `backend`. */
export function l7RouteView(state: ApiState, query: URLSearchParams): L7RouteView {
  const { url, pool, backend } = readQuery(query, ["url", "pool", "backend"]);
  const verdicts = new Verdicts(state);
  const trace = url === undefined ? undefined : traceRoute(state, url);
  const host = url?.replace(/^https?:\/\//, "").split(/[:/]/)[0];
  const found = listApplications(state, verdicts).filter(({ row }) =>
    trace === undefined ? row.pool === pool && row.backend === backend : row.backend === trace.backend,
  );
  const broken = trace?.hops.find(({ ok }) => !ok);
  const assessment = combine(
    ...found.map((each) => each.assessment),
    assessFindings(verdicts.about("hostname", host?.toLowerCase() ?? "")),
    broken === undefined ? OK : assessAs("failing", broken.text),
    found.length === 0 && broken === undefined ? assessAs("unknown", "not served by this node") : OK,
  );
  return {
    ...toVerdict(assessment),
    findings: toProblems(assessment.findings, state),
    hops: (trace?.hops ?? []).map((hop) => applyFindings(hop, found)),
    applications: found.map(({ row, servers }) => ({
      ...row,
      serverRows: servers
        .toSorted((a, b) => rankCondition(a.assessment) - rankCondition(b.assessment))
        .slice(0, MAX_LISTED_SERVERS)
        .map(toServerRow),
    })),
  };
}

/** Without a health check, HAProxy counts a task as in service even if a finding shows that it cannot be reached. */
function applyFindings(hop: Hop, applications: readonly Application[]): Hop {
  if (hop.hop !== "task" || !hop.ok) return hop;
  const servers = applications.flatMap(({ row, servers: all }) => (row.condition === "failing" ? all : []));
  const server = servers.find(({ entry }) => hop.text.split(/[\s,]/).includes(endpointOf(entry)));
  const { condition, state } = server?.assessment ?? OK;
  return condition === "failing" ? { ...hop, ok: false, text: `${hop.text}: ${state}` } : hop;
}

/** Without a scheme or port, uses the first port and scheme on which this node routes the hostname. */
function traceRoute(state: ApiState, url: string): ReturnType<typeof buildL7TraceBody> {
  const trace = (target: string) => buildL7TraceBody(state, new URLSearchParams({ url: target }));
  const [, host, path = ""] = /^([^:/]+)(\/.*)?$/.exec(url) ?? [];
  if (host === undefined) return trace(url);
  const traces = [...(L7_STATE.read(state)?.pools() ?? [])]
    .flatMap(({ pool }) => pool().frontends.filter(({ by }) => by === "routes" || by === "rules"))
    .map(({ tls, port }) => trace(`${tls === undefined ? "http" : "https"}://${host}:${port}${path}`));
  return traces.find(({ backend }) => backend !== undefined) ?? traces[0] ?? trace(url);
}

function toApplication(pool: PoolReport, backend: BackendEntry, state: ApiState, verdicts: Verdicts): Application {
  const servers = backend.servers.map((entry): Server => {
    const candidates = indexTasksById(state.facts().tasks).get(entry.task) ?? [];
    const fact =
      candidates.find(({ body }) => body.addresses.some(({ address }) => address === entry.ip)) ?? candidates[0];
    const own = isServing(entry)
      ? OK
      : assessAs(entry.health === "down" ? "failing" : "degraded", explainServer(entry));
    return { entry, fact, assessment: combine(fact === undefined ? OK : verdicts.assessBackend(fact), own) };
  });
  const routes = backend.reachedBy.map(toRoute);
  const hostnames = routes.flatMap(({ text, link }) => (link === undefined ? [] : (text.split("/")[0] ?? [])));
  // A server that HAProxy has marked down still counts, unlike one that was taken out of service on purpose.
  const wanted = servers.filter(({ entry }) => isServing(entry) || (entry.weight > 0 && entry.health === "down"));
  const assessment = combine(
    assessBackends(wanted.map((server) => server.assessment)),
    assessHaproxy(pool, backend),
    assessFindings(verdicts.about("hostname", ...hostnames)),
  );
  const tasks = [...new Map(servers.map((server) => [server.entry.task, server])).values()];
  const working = servers.filter(({ entry, assessment: { condition } }) => isServing(entry) && condition !== "failing");
  const row = {
    pool: pool.name,
    backend: backend.name,
    routes,
    ...toVerdict(assessment),
    ready: working.length,
    servers: servers.length,
    tasks: tasks.slice(0, MAX_LISTED_TASKS).map(linkTask),
    taskCount: tasks.length,
  };
  return { row, assessment, servers };
}

function isServing(server: ServerEntry): boolean {
  return isInService(server) && server.haproxy !== "unknown";
}

function assessHaproxy({ balancer }: PoolReport, backend: BackendEntry): Assessment {
  const { servers } = backend;
  if (servers.length === 0) return assessAs("failing", "no running tasks");
  if (!servers.some(isServing)) return assessAs("failing", explainOutage(backend) ?? "not configured in HAProxy");
  const failure = balancer()?.failure;
  if (failure !== undefined) return assessAs("degraded", failure);
  const isUpdatePending = servers.some(({ haproxy }) => haproxy === "missing" || haproxy === "differs");
  return isUpdatePending ? assessAs("degraded", "HAProxy update pending") : OK;
}

/** Links a route that has a hostname. A route of a pool definition starts with its listener: `:80 shop.example`. */
function toRoute(route: string): OptionalLink {
  const text = route.split(" ").at(-1) ?? route;
  return /^[\w.-]+(?:\/|$)/.test(text) ? { text, link: buildLink("l7", text) } : { text: route };
}

function linkTask({ entry, fact }: Server): OptionalLink {
  return fact === undefined ? { text: entry.task } : { text: fact.body.name, link: buildLink("tasks", fact.key) };
}

function toServerRow(server: Server): ServerRow {
  const { entry, assessment } = server;
  return { address: endpointOf(entry), weight: entry.weight, task: linkTask(server), ...toVerdict(assessment) };
}

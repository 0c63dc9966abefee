import { readQuery } from "../../agent/http/query.ts";
import type { ApiState } from "../../agent/http/state.ts";
import type { RegisteredTask } from "../../inventory/task.ts";
import { shortenId } from "../../inventory/workload.ts";
import { traceRoute } from "../../l7lb/api/balancer-description.ts";
import { type RouteTrace, TRACE_ROUTE } from "../../l7lb/api/balancer-query.ts";
import { endpointOf } from "../../l7lb/pool.ts";
import { compareText } from "../../lib/text/compare.ts";
import { QUERY_CACHE, type QueryResult } from "../agent/query-cache.ts";
import { type Application, formatProblem, isServing, listApplications, NO_POOL, type Server } from "./applications.ts";
import type { BalancerNode, SharedProblem } from "./balancers.ts";
import { findCertificates, readCertificates } from "./certificates.ts";
import { buildLink, linkNodes } from "./link.ts";
import { toProblems } from "./problems.ts";
import type { Hop, OptionalLink } from "./shape.ts";
import type { CertificateRow, L7Problem, L7RouteView, L7Row, L7View, ServerRow } from "./shape-l7.ts";
import { affectsOwner, assessAs, assessFindings, combine, OK, rankCondition, toVerdict, Verdicts } from "./verdicts.ts";
import { hasWords, paginateRows, readWindow, sortRows, WINDOW_KEYS } from "./window.ts";

const MAX_LISTED_SERVERS = 200;
const MAX_LISTED_WORKLOADS = 20;
const MAX_LISTED_PROBLEMS = 20;

export async function l7View(state: ApiState, query: URLSearchParams): Promise<L7View> {
  const window = readWindow(readQuery(query, WINDOW_KEYS));
  const verdicts = new Verdicts(state);
  const [{ applications, balancers, otherProblems }, certificates] = await Promise.all([
    listApplications(state, verdicts),
    readCertificates(state, verdicts),
  ]);
  const found = applications.filter(({ name, backend, pool, routes, tasks, nodes }) =>
    hasWords(window.words, [
      ...[name, backend, pool],
      ...routes.map(({ text }) => text),
      ...tasks.map(({ body }) => body.id),
      ...nodes.map((node) => node.name),
    ]),
  );
  const sorted = sortRows(found, window, {
    name: ({ name }) => name,
    state: ({ assessment }) => rankCondition(assessment),
    routes: ({ routes }) => routes[0]?.text ?? "",
    servers: countReady,
    pool: ({ pool }) => pool,
  });
  return {
    ...paginateRows(sorted, window, (application) => toRow(application, certificates.rows)),
    balancers: linkNodes(balancers.nodes),
    coverage: { ...balancers.coverage, isPending: balancers.coverage.isPending || certificates.coverage.isPending },
    problems: mergeProblems(otherProblems),
  };
}

/** Returns the applications that serve `url` with a trace of the request, or the one named by `pool` and `backend`. */
export async function l7RouteView(state: ApiState, query: URLSearchParams): Promise<L7RouteView> {
  const { url, pool, backend } = readQuery(query, ["url", "pool", "backend"]);
  const verdicts = new Verdicts(state);
  const [{ applications, balancers }, certificates] = await Promise.all([
    listApplications(state, verdicts),
    readCertificates(state, verdicts),
  ]);
  const host = url
    ?.replace(/^https?:\/\//, "")
    .split(/[:/]/)[0]
    ?.toLowerCase();
  const claiming = applications.filter((application) =>
    host === undefined
      ? application.pool === pool && application.backend === backend
      : listHosts(application).includes(host),
  );
  const isAlive = ({ id }: BalancerNode): boolean =>
    id === state.self.id || state.facts().nodes.get(id)?.liveness === "alive";
  const tracer = url && [...claiming.flatMap(({ nodes }) => nodes), ...balancers.nodes].find(isAlive);
  const { value: trace, error } = tracer ? await readTrace(state, tracer, url) : {};
  const isTracePending = Boolean(tracer) && trace === undefined && error === undefined;
  const routed = applications.filter((application) => application.backend === trace?.backend);
  const found = routed.length > 0 ? routed : claiming;
  const broken = trace?.hops.find(({ ok }) => !ok);
  const findings = verdicts.about("hostname", host ?? "");
  const rivals = findings.filter((each) => !affectsOwner(each));
  const assessment = combine(
    ...found.map((each) => each.assessment),
    assessFindings(findings.filter(affectsOwner)),
    rivals.length === 0 ? OK : { ...assessAs("degraded", "another group also claims it"), findings: rivals },
    broken === undefined ? OK : assessAs("failing", broken.text),
    found.length === 0 && broken === undefined ? assessAs("unknown", "not served by any load balancer") : OK,
  );
  const { gaps, isPending } = balancers.coverage;
  return {
    ...toVerdict(assessment),
    findings: toProblems(assessment.findings, state),
    problems: mergeProblems(found.flatMap(({ problems }) => problems)),
    coverage: {
      isPending: isPending || isTracePending || certificates.coverage.isPending,
      gaps: tracer && error ? [...gaps, `${tracer.name}: no trace: ${error}`] : gaps,
    },
    ...(tracer && trace && { trace: { node: tracer.name, hops: trace.hops.map((hop) => applyFindings(hop, found)) } }),
    certificates: findCertificates(certificates.rows, host === undefined ? found.flatMap(listHosts) : [host]),
    applications: found.map((application) => ({
      ...toRow(application, certificates.rows),
      serverRows: application.servers
        .toSorted((a, b) => rankCondition(a.assessment) - rankCondition(b.assessment))
        .slice(0, MAX_LISTED_SERVERS)
        .map((server) => toServerRow(server, state)),
      workloads: application.tasks.slice(0, MAX_LISTED_WORKLOADS).map((task) => linkTask(task, state)),
    })),
  };
}

async function readTrace(state: ApiState, { id }: BalancerNode, url: string): Promise<QueryResult<RouteTrace>> {
  if (id === state.self.id) return { value: traceRoute(state, url) };
  const run = (): Promise<RouteTrace> => state.rpc().call(id, TRACE_ROUTE, { url });
  return QUERY_CACHE.get(state).read({ key: `trace ${id} ${url}`, run, pauseMs: () => 0 });
}

/** Without a health check, HAProxy counts a task as in service even if a finding shows that it cannot be reached. */
function applyFindings(hop: Hop, applications: readonly Application[]): Hop {
  if (hop.hop !== "task" || !hop.ok) return hop;
  const servers = applications.flatMap((each) => (each.assessment.condition === "failing" ? each.servers : []));
  const server = servers.find(({ entry }) => hop.text.split(/[\s,]/).includes(endpointOf(entry)));
  const { condition, state } = server?.assessment ?? OK;
  return condition === "failing" ? { ...hop, ok: false, text: `${hop.text}: ${state}` } : hop;
}

function listHosts({ routes }: Application): string[] {
  return routes.flatMap(({ text }) => /^[\w*][\w.-]*(?=\/|$)/.exec(text)?.[0] ?? []);
}

function countReady({ servers }: Application): number {
  return servers.filter(({ entry, assessment }) => isServing(entry) && assessment.condition !== "failing").length;
}

function toRow(application: Application, certificates: readonly CertificateRow[]): L7Row {
  const { pool, backend, name, routes, assessment, servers, tasks, nodes } = application;
  const own = pool === NO_POOL ? [] : findCertificates(certificates, listHosts(application));
  const [worst] = own.sort((a, b) => rankCondition(a) - rankCondition(b));
  return {
    pool,
    backend,
    name,
    routes,
    ...toVerdict(assessment),
    isServed: pool !== NO_POOL,
    ready: countReady(application),
    servers: pool === NO_POOL ? tasks.length : servers.length,
    nodes: linkNodes(nodes.toSorted((a, b) => compareText(a.name, b.name))),
    ...(worst && { certificate: { condition: worst.condition, state: worst.summary, name: worst.name } }),
  };
}

/** This node's problems are listed separately from the equal problems of its peers. */
function mergeProblems(problems: readonly SharedProblem[]): L7Problem[] {
  const groups = Map.groupBy(new Set(problems), (each) => `${each.object}\n${formatProblem(each)}`);
  return [...groups.values()].slice(0, MAX_LISTED_PROBLEMS).flatMap((group) => {
    const nodes = linkNodes(group.flatMap((each) => each.nodes));
    return group
      .slice(0, 1)
      .map((each) => ({ object: each.object, problem: formatProblem(each), remedy: each.remedy, nodes }));
  });
}

function linkTask(task: RegisteredTask, state: ApiState): OptionalLink {
  const { instance, nodeName } = state.facts().inventory.ofTask(task);
  return { text: `${shortenId(instance)} on ${nodeName}`, link: buildLink("tasks", task.key) };
}

function toServerRow({ entry, fact, assessment }: Server, state: ApiState): ServerRow {
  const task = fact === undefined ? { text: entry.task } : linkTask(fact, state);
  return { address: endpointOf(entry), weight: entry.weight, task, ...toVerdict(assessment) };
}

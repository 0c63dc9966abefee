import { OWN_LABELS } from "../inventory/identity.ts";
import { shortenId } from "../inventory/workload.ts";
import { tryOr } from "../lib/error.ts";
import { formatList } from "../lib/log.ts";
import { confinesPath } from "./config-backend.ts";
import { type Condition, endpointOf, type Frontend, type Listener, type Pool, type Route } from "./pool.ts";
import {
  type BackendEntry,
  explainOutage,
  explainServer,
  isInService,
  listBackendEntries,
  type PoolReport,
  type ServerEntry,
} from "./report.ts";
import {
  AUTHORITY,
  decodePattern,
  encodeNormalPath,
  LEADING_AUTHORITY,
  matchesSpelling,
  normalizePath,
  UNRESOLVABLE_PATH,
  UNUSUAL_PATH,
} from "./request.ts";
import { listRouteEntries } from "./routes.ts";
import { toWildcard } from "./tls/wildcard.ts";

const PLAIN_URL = "use a valid hostname, and a path without dot segments, repeated slashes or unnecessary escapes";
const MISSING_ROUTE = "check the routes and their problems with `dcos-net l7 ls`";

/** One step on the path from a URL to a task. */
export interface L7Hop {
  readonly hop: "pool" | "frontend" | "certificate" | "route" | "label" | "backend" | "task";
  readonly ok: boolean;
  /** A human-readable description. */
  readonly text: string;
  readonly remedy?: string;
}

export interface L7Trace {
  readonly hops: readonly L7Hop[];
  /** The servers that can receive the request, for probing. */
  readonly servers: readonly ServerEntry[];
  /** The backend that the request is routed to, if it exists. */
  readonly backend?: string;
  /** The local address at which the frontend accepts a test request. Absent if no plain request would work. */
  readonly address?: string;
}

/** The parsed URL to trace. */
export interface L7TraceRequest {
  readonly isTls: boolean;
  /** The hostname in lowercase. */
  readonly host: string;
  readonly port: number;
  readonly path: string;
}

export interface TraceInput {
  readonly pools: Iterable<PoolReport>;
  /** The hostnames of the served certificates, keyed by file. */
  readonly certificates: ReadonlyMap<string, readonly string[]>;
  /** Suggests the closest match for a misspelled word. */
  readonly suggest: (word: string, among: Iterable<string>) => string | undefined;
  /** Lists the services whose hostname labels are ignored. Only their own nodes know the values. */
  readonly listIgnoring?: () => readonly string[];
}

/** Traces a request through HAProxy's routing. The first hop that is not `ok` identifies the problem. */
export function traceUrl(request: L7TraceRequest, input: TraceInput): L7Trace {
  const pools = [...input.pools];
  if (pools.length === 0) {
    const remedy = "run the trace on a load balancer node, or start one here with `dcos-net publish`";
    return singleHopTrace({ ...fail("pool", "this node has no layer 7 load balancer (setting l7)"), remedy });
  }
  const hasPort = ({ port }: Listener): boolean => port === request.port;
  const candidates = pools.filter(({ pool }) => pool().frontends.some(hasPort));
  // If several pools request the port, only one of them has it.
  const report = candidates.find(({ balancer }) => balancer()?.listeners?.some(hasPort)) ?? candidates[0];
  const ports = pools.flatMap(({ pool }) => pool().frontends.map(({ port }) => port));
  if (report === undefined) {
    return singleHopTrace(
      fail(
        "frontend",
        `no load balancer on this node listens on port ${request.port}; configured ports: ${ports.join(", ")}`,
      ),
    );
  }
  const pool = report.pool();
  const frontend = pool.frontends.find(hasPort);
  const hops = [traceListener(report, request.port), ...traceTls(request, frontend, input)];
  const found = frontend?.by === "routes" ? selectRoute(request, pool.routes) : undefined;
  const rule = frontend?.rules?.find((each) => matchesCondition(request, each));
  const name = found?.backend ?? rule?.backend ?? frontend?.fallback;
  const rejection = explainRejection(request, frontend, pool, name);
  if (rejection !== undefined)
    return { hops: [...hops, { ...fail("route", rejection), remedy: PLAIN_URL }], servers: [] };
  if (name === undefined) {
    const missing =
      frontend?.by === "rules" || frontend?.by === "application"
        ? explainMissingRule(request, report, frontend)
        : explainMissingRoute(request, report, pool, input);
    return { hops: [...hops, { remedy: MISSING_ROUTE, ...missing }], servers: [] };
  }
  const subject = rule === undefined ? `port ${request.port}` : `${request.host}${request.path}`;
  hops.push(pass("route", found === undefined ? `${subject} routes to ${name}` : describeRoute(found)));
  const backend = listBackendEntries(report).find((entry) => entry.name === name);
  // A refusal explains a backend that HAProxy lacks or that has no servers.
  const isAbsent = backend?.servers.every(({ haproxy }) => haproxy === "unknown") ?? true;
  const refusal = isAbsent ? report.balancer()?.refusals.find((each) => each.backend === name) : undefined;
  if (backend === undefined || refusal !== undefined) {
    const text = refusal === undefined ? "no such backend exists" : `${refusal.problem}; ${refusal.remedy}`;
    return { hops: [...hops, fail("backend", `${name}: ${text}`)], servers: [] };
  }
  return {
    hops: [...hops, ...traceServers(backend)],
    servers: backend.servers.filter(isInService),
    backend: name,
    ...findTestAddress(frontend),
  };
}

/** Returns the reason for which HAProxy answers with status 400, if there is one. */
function explainRejection(
  request: L7TraceRequest,
  frontend: Frontend | undefined,
  pool: Pool,
  backend = "",
): string | undefined {
  if (frontend?.mode !== "http") return undefined;
  const { host, path } = request;
  if (!new RegExp(`^${AUTHORITY}$`).test(host)) return `${host} is not a valid hostname, so HAProxy returns 400`;
  if (!UNUSUAL_PATH.test(path)) return undefined;
  const { by, rules = [], redirectUnless = [] } = frontend;
  const normal = listReadings(path).flatMap(
    (each) => selectRoute({ host, path: encodeNormalPath(each) }, pool.routes) ?? [],
  );
  const http = pool.backends.get(backend)?.http;
  const isAmbiguous =
    (by === "routes" && normal.some((route) => route.backend !== selectRoute(request, pool.routes)?.backend)) ||
    [...rules, ...redirectUnless].some((condition) => dependsOnSpelling(request, condition)) ||
    (http !== undefined && confinesPath(http) && UNRESOLVABLE_PATH.test(path));
  return isAmbiguous
    ? `a task could read ${path} as a path with other routing or access rules, so HAProxy returns 400`
    : undefined;
}

function listReadings(path: string): string[] {
  return [path, path.replace(LEADING_AUTHORITY, "")];
}

function dependsOnSpelling(request: L7TraceRequest, condition: Condition): boolean {
  const { path, pathBegin, pathEnd, pathPattern, ...hosts } = condition;
  if (!matchesCondition(request, hosts)) return false;
  const normal = listReadings(request.path).map((each) => Buffer.from(normalizePath(each), "latin1").toString());
  return Object.entries({ path, pathBegin, pathEnd, pathPattern }).some(([field, pattern]) => {
    if (pattern === undefined || (pattern === "/" && (field === "path" || field === "pathBegin"))) return false;
    if (UNRESOLVABLE_PATH.test(request.path)) return true;
    const decoded = field === "pathPattern" ? pattern : decodePattern(pattern);
    const matches = matchesCondition(request, { [field]: pattern });
    const matchesNormal = normal.some((each) => matchesCondition({ ...request, path: each }, { [field]: decoded }));
    return matchesNormal ? !matches : matches && !matchesSpelling(decoded);
  });
}

/** Bind options can require the PROXY protocol or a client certificate. */
function findTestAddress(frontend: Frontend | undefined): Pick<L7Trace, "address"> {
  if (frontend?.mode !== "http" || frontend.bindOptions?.length) return {};
  return {
    address: ["", "0.0.0.0"].includes(frontend.address) ? "127.0.0.1" : frontend.address.replace(/^::$/, "::1"),
  };
}

function traceListener(report: PoolReport, port: number): L7Hop {
  const { name } = report;
  const { failure, listeners } = report.balancer() ?? {};
  if (failure !== undefined) return fail("pool", `HAProxy reconciliation failed for pool ${name}: ${failure}`);
  if (listeners?.some((listener) => listener.port === port))
    return pass("pool", `pool ${name} listens on port ${port}`);
  if (listeners === undefined) return fail("pool", `pool ${name} is waiting for its tasks or for HAProxy to start`);
  const cause = [...report.problems()].find(({ problem }) => problem.startsWith(`port ${port} `));
  const reason = cause === undefined ? "run `dcos-net l7 ls` for the cause" : `${cause.problem}; ${cause.remedy}`;
  return fail("pool", `pool ${name} does not listen on port ${port}: ${reason}`);
}

function matchesCondition({ host, path }: L7TraceRequest, condition: Condition): boolean {
  const { pathBegin = "", pathEnd = "" } = condition;
  return (
    (condition.host ?? host) === host &&
    (condition.path ?? path) === path &&
    path.startsWith(pathBegin) &&
    path.endsWith(pathEnd) &&
    matchesPattern(host, condition.hostPattern) &&
    matchesPattern(path, condition.pathPattern)
  );
}

/** Approximates PCRE. A pattern that JavaScript cannot compile does not match. */
function matchesPattern(text: string, pattern = ""): boolean {
  const body = pattern.replace(/^\(\?i\)/, "");
  return tryOr(() => new RegExp(body, body === pattern ? "" : "i").test(text), false);
}

/** Selects a route as HAProxy does: exact names before wildcards, wildcards before `*`, then the longest path. */
export function selectRoute(
  { host, path }: Pick<L7TraceRequest, "host" | "path">,
  routes: readonly Route[],
): Route | undefined {
  const matchesPath = (route: Route): boolean => {
    return route.ignoreCase ? path.toLowerCase().startsWith(route.path) : path.startsWith(route.path);
  };
  const wildcards = routes
    .map((route) => route.host)
    .filter((name) => name.startsWith("*.") && host.endsWith(name.slice(1)));
  const [bestWildcard] = wildcards.sort((a, b) => b.length - a.length);
  const entries = listRouteEntries(routes);
  for (const name of [host, bestWildcard, "*"]) {
    const all = entries.filter((route) => route.host === name && matchesPath(route));
    const [best] = all.sort((a, b) => b.path.length - a.path.length);
    if (best !== undefined) return best;
  }
  return undefined;
}

function traceTls({ isTls, host, port }: L7TraceRequest, frontend: Frontend | undefined, input: TraceInput): L7Hop[] {
  if (isTls === (frontend?.tls !== undefined)) return isTls ? [traceCertificate(host, input.certificates)] : [];
  return [fail("frontend", `port ${port} is served ${isTls ? "without TLS" : "with TLS only"}`)];
}

function traceCertificate(host: string, certificates: TraceInput["certificates"]): L7Hop {
  const parent = toWildcard(host);
  for (const [file, names] of certificates) {
    if (names.includes(host) || names.includes(parent)) return pass("certificate", `${file} covers ${host}`);
  }
  const text = `no certificate covers ${host}, so browsers reject the connection`;
  return fail("certificate", `${text}; add a certificate to the l7_certificates directory`);
}

function explainMissingRule({ host, path }: L7TraceRequest, { name }: PoolReport, { by, port }: Frontend): L7Hop {
  if (by === "application") return fail("route", `port ${port} routes only by the X-Marathon-App-Id header`);
  return fail("route", `no rule of pool ${name} matches ${host}${path}, and the frontend has no default backend`);
}

function explainMissingRoute({ host, path }: L7TraceRequest, report: PoolReport, pool: Pool, input: TraceInput): L7Hop {
  const problem = report.findClosure?.(host) ?? [...report.problems()].find((each) => each.problem.includes(host));
  if (problem !== undefined) {
    return fail("label", `${problem.object}, ${problem.at ?? ""}: ${problem.problem}; ${problem.remedy}`);
  }
  const names = new Set(pool.routes.map((route) => route.host));
  if (names.has(host))
    return fail("route", `no application serves ${host}${path}; this hostname has routes for other paths only`);
  const suggestion = input.suggest(host, names);
  const hint = suggestion === undefined ? "" : `; did you mean ${suggestion}?`;
  const text = `no task in pool ${report.name} has a HAPROXY_0_VHOST label for ${host}${hint}`;
  const ignoring = input.listIgnoring?.() ?? [];
  if (ignoring.length === 0) return fail("route", text);
  return {
    ...fail(
      "route",
      `${text}; the hostname label of ${formatList(ignoring)} is ignored, because the image has the same value`,
    ),
    remedy: `if that label should apply, list its name in the container's label ${OWN_LABELS}, such as ${OWN_LABELS}=HAPROXY_0_VHOST; otherwise, ${MISSING_ROUTE}`,
  };
}

function describeRoute({ host, path, backend }: Route): string {
  return `${host}${path} routes to ${backend}`;
}

function traceServers(backend: BackendEntry): L7Hop[] {
  const { name, servers } = backend;
  if (servers.length === 0) return [fail("backend", `${name} has no running task`)];
  const outage = explainOutage(backend);
  if (outage !== undefined) return [fail("backend", `${name}: ${outage}`)];
  const stale = servers.filter(({ haproxy }) => haproxy !== "ok");
  return [
    pass("backend", `${name} has ${servers.filter(isInService).length} of ${servers.length} tasks in service`),
    ...stale.map(({ task, haproxy }) =>
      fail("backend", `task ${shortenId(task)} is out of sync in HAProxy: ${haproxy}`),
    ),
    ...servers.map((server) => {
      const state = isInService(server) ? "" : ` receives no requests: ${explainServer(server)}`;
      return pass("task", `task ${shortenId(server.task)} at ${endpointOf(server)}${state}`);
    }),
  ];
}

function singleHopTrace(hop: L7Hop): L7Trace {
  return { hops: [hop], servers: [] };
}

function pass(hop: L7Hop["hop"], text: string): L7Hop {
  return { hop, ok: true, text };
}

function fail(hop: L7Hop["hop"], text: string): L7Hop {
  return { hop, ok: false, text };
}

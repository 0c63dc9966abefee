import { endpointOf, type Pool, type Route } from "./pool.ts";
import { listBackendEntries, type PoolReport, type ServerEntry } from "./report.ts";

/** One step on the path from a URL to a task. */
export interface L7Hop {
  readonly hop: "pool" | "frontend" | "certificate" | "route" | "label" | "backend" | "task";
  readonly ok: boolean;
  /** A human-readable description. */
  readonly text: string;
}

export interface L7Trace {
  readonly hops: readonly L7Hop[];
  /** The servers that can receive the request, for probing. */
  readonly servers: readonly ServerEntry[];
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
}

/** Traces a request through HAProxy's routing. The first hop that is not `ok` identifies the problem. */
export function traceUrl(request: L7TraceRequest, input: TraceInput): L7Trace {
  const pools = [...input.pools];
  if (pools.length === 0) return singleHopTrace(fail("pool", "this node has no layer 7 load balancer (setting l7)"));
  const report = pools.find(({ pool }) => pool().frontends.some(({ port }) => port === request.port));
  const ports = pools.flatMap(({ pool }) => pool().frontends.map(({ port }) => port));
  if (report === undefined) {
    return singleHopTrace(
      fail(
        "frontend",
        `no load balancer on this node listens on port ${request.port}; configured ports: ${ports.join(", ")}`,
      ),
    );
  }
  const failure = report.balancer()?.failure;
  const pool = report.pool();
  const frontend = pool.frontends.find(({ port }) => port === request.port);
  const hops: L7Hop[] = [
    failure === undefined
      ? pass("pool", `pool ${report.name} listens on port ${request.port}`)
      : fail("pool", `HAProxy reconciliation failed for pool ${report.name}: ${failure}`),
  ];
  if (request.isTls !== (frontend?.tls !== undefined)) {
    const tlsMode = request.isTls ? "without TLS" : "with TLS only";
    hops.push(fail("frontend", `port ${request.port} is served ${tlsMode}`));
  } else if (request.isTls) hops.push(traceCertificate(request.host, input.certificates));
  const found = frontend?.by === "routes" ? selectRoute(request, pool.routes) : undefined;
  const name = found?.backend ?? frontend?.fallback;
  if (name === undefined) return { hops: [...hops, explainMissingRoute(request, report, pool, input)], servers: [] };
  hops.push(pass("route", found === undefined ? `port ${request.port} routes to ${name}` : describeRoute(found)));
  const servers = listBackendEntries(report).find((entry) => entry.name === name)?.servers ?? [];
  return { hops: [...hops, ...traceServers(name, servers)], servers: servers.filter(({ weight }) => weight > 0) };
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
  for (const name of [host, bestWildcard, "*"]) {
    const all = routes.filter((route) => route.host === name && matchesPath(route));
    const [best] = all.sort((a, b) => b.weight - a.weight || b.path.length - a.path.length);
    if (best !== undefined) return best;
  }
  return undefined;
}

function traceCertificate(host: string, certificates: TraceInput["certificates"]): L7Hop {
  const parent = host.replace(/^[^.]+/, "*");
  for (const [file, names] of certificates) {
    if (names.includes(host) || names.includes(parent)) return pass("certificate", `${file} covers ${host}`);
  }
  const text = `no certificate covers ${host}, so browsers reject the connection`;
  return fail("certificate", `${text}; add a certificate to the l7_certificates directory`);
}

function explainMissingRoute({ host, path }: L7TraceRequest, report: PoolReport, pool: Pool, input: TraceInput): L7Hop {
  const problem = [...report.problems()].find(({ problem: message }) => message.includes(host));
  if (problem !== undefined) {
    return fail("label", `${problem.object}, ${problem.at ?? ""}: ${problem.problem}; ${problem.remedy}`);
  }
  const names = new Set(pool.routes.map((route) => route.host));
  if (names.has(host))
    return fail("route", `no application serves ${host}${path}; this hostname has routes for other paths only`);
  const suggestion = input.suggest(host, names);
  const hint = suggestion === undefined ? "" : `; did you mean ${suggestion}?`;
  return fail("route", `no task in pool ${report.name} has a HAPROXY_0_VHOST label for ${host}${hint}`);
}

function describeRoute({ host, path, backend }: Route): string {
  return `${host}${path} routes to ${backend}`;
}

function traceServers(name: string, servers: readonly ServerEntry[]): L7Hop[] {
  if (servers.length === 0) return [fail("backend", `${name} has no running task`)];
  const usable = servers.filter(({ weight }) => weight > 0);
  if (usable.length === 0) {
    return [fail("backend", `all ${servers.length} tasks of ${name} are terminating, unhealthy or drained`)];
  }
  const stale = servers.filter(({ haproxy }) => haproxy !== "ok");
  return [
    pass("backend", `${name} has ${usable.length} of ${servers.length} tasks in service`),
    ...stale.map(({ task, haproxy }) => fail("backend", `task ${task} is out of sync in HAProxy: ${haproxy}`)),
    ...usable.map((server) => pass("task", `task ${server.task} at ${endpointOf(server)}`)),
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

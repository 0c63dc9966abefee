import type { Backend, Frontend, FrontendTls, Pool, Route } from "../pool.ts";
import { renderAddressRule, routeApplications } from "./application-port.ts";
import type { ApplicationProblem, LabelProblem, Labels } from "./port.ts";
import { describeRouteOverlaps } from "./route-overlaps.ts";
import type { Service } from "./service.ts";
import { withSharedTls } from "./service-tls.ts";
import { applyFrontendHead, compileHead, hasEmptyHead, restrictsAllPorts } from "./templates/global.ts";
import { buildApplicationScopes, buildHostScopes, hidesRoute } from "./templates/scope.ts";

/** The name under which problems with the operator's global templates are reported. */
const GLOBAL = "global templates";
const ITSELF = "the load balancer itself";

/** The ports that all applications share. A value of 0 disables a port. */
export interface SharedPorts {
  /** The HTTP and HTTPS ports route by hostname. */
  readonly http: number;
  readonly https: number;
  /** The port that routes by the `X-Marathon-App-Id` header. It is closed while no Marathon application runs. */
  readonly application: number;
  /** Other reserved ports, such as the statistics port. */
  readonly reservedPorts: readonly number[];
  /** If undefined, the HTTPS port is disabled. */
  readonly tls: FrontendTls | undefined;
  /** Lists the names that have a certificate, given the routed hostnames. */
  readonly listCertified?: (hosts: readonly string[]) => readonly string[];
}

export interface Assembled {
  readonly pool: Pool;
  /** A mutable reference to the pool's backends, for in-place server updates. */
  readonly backends: Map<string, Backend>;
  /** The frontends that are omitted because a global template cannot be applied. */
  readonly closedFrontends: readonly Frontend[];
  /** Conflicts between services or with a setting, and problems with the global templates. */
  readonly problems: readonly ApplicationProblem[];
}

type Report = (problem: ApplicationProblem) => void;

/**
 * Combines services into one pool. If two applications request the same service port, the first application gets the
 * port. Both applications remain reachable by hostname. `templates` holds the operator's global templates.
 */
export function assemble(all: readonly Service[], shared: SharedPorts, global?: Labels): Assembled {
  const templates = global ?? {};
  const problems = new Map<string, ApplicationProblem>();
  const report: Report = (problem) => void problems.set(JSON.stringify(problem), problem);
  const reportGlobal = (problem: Omit<LabelProblem, "closes">): void => report({ application: GLOBAL, ...problem });
  const backends = new Map<string, Backend>();
  const owners = new Map<string, string>();
  const services = all.filter((service) => {
    const { backend, application } = service;
    // Two ports of one application request the same service port, or two IDs differ only by `/` and `_`.
    const owner = owners.get(backend.name);
    if (owner !== undefined) return void reportPortConflict(service, owner, report);
    owners.set(backend.name, application.name);
    backends.set(backend.name, backend);
    checkClientCa(service, shared, report);
    return true;
  });
  const plain = services.flatMap(({ hostRules, routes }) => (hostRules === undefined ? routes : []));
  const plainByHost = Map.groupBy(plain, ({ host }) => host);
  const hidesPlain = (route: Route): boolean =>
    (plainByHost.get(route.host) ?? []).some((other) => hidesRoute(route, other));
  const routes = services.flatMap(({ hostRules, routes: own }) =>
    hostRules === undefined ? own : own.filter((route) => !hidesPlain(route)),
  );
  for (const problem of describeRouteOverlaps(services)) report(problem);
  const fallback = services.find((service) => canBeDefaultBackend(service, shared));
  if (fallback !== undefined) reportDefaultBackend(fallback, report);
  const blocked = fallback === undefined ? services.find((service) => requestsHttpPort(service, shared)) : undefined;
  if (blocked !== undefined) reportBlockedDefault(blocked, report);
  const names = new Set(backends.keys());
  const closed: Frontend[] = [];
  const byId = routeApplications(services, ({ isMarathon }) => isMarathon);
  // marathon-lb always listens on that port, and only the standalone command has global templates.
  const ports = byId.applications.size === 0 && global === undefined ? { ...shared, application: 0 } : shared;
  const common = buildSharedFrontends(services, plain, ports, fallback, byId).flatMap((frontend) => {
    const applied = applyFrontendHead(frontend, templates, names, reportGlobal);
    if (applied === undefined && !hasEmptyHead(frontend, templates)) closed.push(frontend);
    return applied ?? [];
  });
  // The port of a closed shared frontend stays reserved, so that no application can take its requests.
  const reserved = [shared.http, shared.https, shared.application, ...shared.reservedPorts];
  const dedicated = allocateServicePorts(
    services.filter((service) => service !== fallback && service !== blocked),
    [...reserved, ...common.map(({ port }) => port)],
    shared,
    report,
  );
  const frontends = [...common, ...dedicated];
  if (restrictsAllPorts(templates)) closed.push(...frontends.splice(0));
  const head = Object.keys(templates).length > 0 && compileHead(templates, reportGlobal);
  const certified = shared.listCertified?.(routes.map(({ host }) => host)) ?? [];
  return {
    pool: { frontends, backends, routes, ...byId, ...head, ...(certified.length > 0 && { certified }) },
    backends,
    closedFrontends: closed,
    problems: [...problems.values()],
  };
}

/**
 * A service that requests the shared HTTP port becomes the default backend, unless it needs its own listener. A service
 * with routing rules cannot, because it would receive the requests that its rules decline.
 */
function canBeDefaultBackend({ frontend, hostRules, applicationRules }: Service, { http }: SharedPorts): boolean {
  if (frontend?.port !== http || frontend.mode !== "http" || frontend.by !== "fallback") return false;
  const { address, tls, bindOptions, redirectUnless, backendRules } = frontend;
  const restrictions = [tls, bindOptions, redirectUnless, backendRules, hostRules, applicationRules];
  return address === "" && restrictions.every((each) => each === undefined);
}

function requestsHttpPort({ frontend }: Service, { http }: SharedPorts): boolean {
  return frontend?.port === http && frontend.mode === "http";
}

function buildSharedFrontends(
  services: readonly Service[],
  plain: readonly Route[],
  { http, https, application, tls }: SharedPorts,
  fallback: Service | undefined,
  { applications, applicationRoutes }: ReturnType<typeof routeApplications>,
): Frontend[] {
  const common = { address: "", mode: "http", ...(fallback && { fallback: fallback.backend.name }) } as const;
  const buildHostRules = (scheme: "http" | "https"): NonNullable<Frontend["backendRules"]> =>
    buildHostScopes(
      services.flatMap(({ backend, routes, hostRules }) =>
        hostRules === undefined ? [] : { backend: backend.name, routes, ...hostRules[scheme] },
      ),
      plain,
    );
  const applicationRules = buildApplicationScopes(
    services.flatMap(({ backend, applicationRules: lines }) => (lines ? { backend: backend.name, lines } : [])),
  );
  const addressRules = services
    .map((service) => ({ backend: service.backend.name, lines: renderAddressRule(service) }))
    .filter(({ lines }) => lines.length > 0);
  const name = fallback?.backend.name;
  const isFallbackOpen =
    applications.values().some((each) => each === name) && !applicationRoutes.some(({ backend }) => backend === name);
  const frontends: Frontend[] = [
    { ...common, name: "http", port: http, by: "routes", challenges: true, backendRules: buildHostRules("http") },
    { ...common, name: "https", port: https, by: "routes", ...(tls && { tls }), backendRules: buildHostRules("https") },
    {
      ...(isFallbackOpen ? common : { address: "", mode: "http" }),
      name: "application",
      port: application,
      by: "application",
      backendRules: [...addressRules, ...applicationRules],
    },
  ];
  return frontends.filter(({ name, port }) => port !== 0 && (name !== "https" || tls !== undefined));
}

function allocateServicePorts(
  services: readonly Service[],
  reserved: readonly number[],
  { tls }: SharedPorts,
  report: Report,
): Frontend[] {
  const holders = new Map(reserved.map((port) => [port, [{ name: ITSELF, address: "" }]]));
  return services.flatMap((service) => {
    const { frontend, backend, application, index } = service;
    if (frontend === undefined) return [];
    const portHolders = holders.get(frontend.port) ?? [];
    const holder = portHolders.find(({ address }) => overlaps(address, frontend.address));
    if (holder !== undefined) {
      reportPortConflict(service, holder.name, report);
      return [];
    }
    holders.set(frontend.port, [...portHolders, { name: application.name, address: frontend.address }]);
    const listener = withSharedTls(frontend, backend, tls);
    if (listener !== undefined) return listener;
    const [problem, remedy] = ["needs a default certificate, but there is none", "add cert.pem to l7_certificates"];
    report({ application: application.name, label: `HAPROXY_${index}_SSL_CERT`, problem, remedy });
    return [];
  });
}

/** Returns true if two listen addresses can accept the same connection. */
function overlaps(a: string, b: string): boolean {
  // A socket for `::` can also accept IPv4 connections.
  const covers = (wide: string, other: string): boolean =>
    wide === "" || wide === "::" || (wide === "0.0.0.0" && !other.includes(":"));
  return a === b || covers(a, b) || covers(b, a);
}

function reportPortConflict(
  { application, backend, frontend, labelNames }: Service,
  holder: string,
  report: Report,
): void {
  const resource = frontend === undefined ? `the backend name ${backend.name}` : `service port ${frontend.port}`;
  report({
    application: application.name,
    label: labelNames.port,
    problem: `${resource} is already used by ${holder}`,
    ...(holder !== ITSELF && { conflictsWith: holder }),
    remedy: `choose another port with the label ${labelNames.port}`,
  });
}

function reportDefaultBackend({ application, labelNames }: Service, report: Report): void {
  report({
    application: application.name,
    label: labelNames.port,
    problem:
      "is the shared HTTP port, so the application receives the requests that match no route on all shared ports",
    remedy: "no action is needed; to receive only some hostnames, use the VHOST label",
    isNote: true,
    changesTraffic: true,
  });
}

function reportBlockedDefault({ application, frontend, labelNames }: Service, report: Report): void {
  report({
    application: application.name,
    label: labelNames.port,
    problem: `service port ${frontend?.port} is already used by ${ITSELF}`,
    remedy:
      "the shared port cannot apply a bind address, bind options, a certificate or frontend templates; " +
      "remove these labels, choose another port, or set l7_http_port to 0",
    isBlocked: true,
  });
}

function checkClientCa({ application, backend, index }: Service, { tls }: SharedPorts, report: Report): void {
  if (backend.http?.clientCertificate !== true || tls?.clientAuthorities !== undefined) return;
  report({
    application: application.name,
    label: `HAPROXY_${index}_CLIENT_CERTIFICATE`,
    problem: "rejects all clients because no client CA is configured",
    remedy: "set l7_client_authorities to a CA file",
  });
}

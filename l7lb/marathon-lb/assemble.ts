import type { Backend, Frontend, FrontendTls, Pool, Route } from "../pool.ts";
import type { Service } from "./service.ts";

/** The ports that all applications share. A value of 0 disables a port. */
export interface SharedPorts {
  /** The HTTP and HTTPS ports route by hostname. */
  readonly http: number;
  readonly https: number;
  /** The port that routes by the `X-Marathon-App-Id` header. */
  readonly application: number;
  /** Other reserved ports, such as the statistics port. */
  readonly reservedPorts: readonly number[];
  /** If undefined, the HTTPS port is disabled. */
  readonly tls: FrontendTls | undefined;
}

/** A label that conflicts with another service or with a setting. */
export interface Conflict {
  readonly service: Service;
  /** The label name without the `HAPROXY_0_` prefix. */
  readonly label: string;
  readonly problem: string;
  readonly remedy: string;
}

export interface Assembled {
  readonly pool: Pool;
  /** A mutable reference to the pool's backends, for in-place server updates. */
  readonly backends: Map<string, Backend>;
  readonly conflicts: readonly Conflict[];
}

/**
 * Combines services into one pool. If two applications request the same service port, the first application gets the
 * port. Both applications remain reachable by hostname.
 */
export function assemble(services: readonly Service[], shared: SharedPorts): Assembled {
  const conflicts: Conflict[] = [];
  const backends = new Map<string, Backend>();
  const applications = new Map<string, string>();
  const routes: Route[] = [];
  const frontends: Frontend[] = [];
  let fallback: Service | undefined;
  const holders = new Map<number, { readonly name: string; readonly address: string }[]>();
  const reservedPorts = [shared.http, shared.https, shared.application, ...shared.reservedPorts].filter(
    (port) => port !== 0,
  );
  for (const port of reservedPorts) holders.set(port, [{ name: "the load balancer itself", address: "" }]);
  const reportPortConflict = (service: Service, holder: string): void => {
    const problem = `service port ${service.frontend?.port} is already used by ${holder}`;
    const remedy = `choose another port with the label HAPROXY_${service.index}_PORT`;
    conflicts.push({ service, label: "PORT", problem, remedy });
  };
  for (const service of services) {
    const { backend, frontend, application } = service;
    // Two ports of one application request the same service port.
    if (backends.has(backend.name)) {
      reportPortConflict(service, application.id);
      continue;
    }
    backends.set(backend.name, backend);
    conflicts.push(...checkClientCa(service, shared));
    routes.push(...service.routes);
    const id = application.id.toLowerCase();
    if (backend.mode === "http" && !applications.has(id)) applications.set(id, backend.name);
    if (frontend === undefined) continue;
    // A service that requests the shared HTTP port becomes the default backend.
    if (frontend.port === shared.http && frontend.mode === "http" && fallback === undefined) {
      fallback = service;
      continue;
    }
    const portHolders = holders.get(frontend.port) ?? [];
    const holder = portHolders.find(
      ({ address }) => address === "" || frontend.address === "" || address === frontend.address,
    );
    if (holder === undefined) {
      frontends.push(withClientVerification(frontend, backend, shared.tls));
      holders.set(frontend.port, [...portHolders, { name: application.id, address: frontend.address }]);
      continue;
    }
    reportPortConflict(service, holder.name);
  }
  const common = {
    address: "",
    mode: "http",
    by: "routes",
    ...(fallback && { fallback: fallback.backend.name }),
  } as const;
  const all: Frontend[] = [
    ...(shared.http === 0 ? [] : [{ ...common, name: "http", port: shared.http, challenges: true }]),
    ...(shared.https === 0 || shared.tls === undefined
      ? []
      : [{ ...common, name: "https", port: shared.https, tls: shared.tls }]),
    ...(shared.application === 0
      ? []
      : [{ ...common, name: "application", port: shared.application, by: "application" } as const]),
    ...frontends,
  ];
  return { pool: { frontends: all, backends, routes, applications }, backends, conflicts };
}

function checkClientCa(service: Service, { tls }: SharedPorts): Conflict[] {
  if (service.backend.http?.clientCertificate !== true || tls?.clientAuthorities !== undefined) return [];
  const problem = "rejects all clients because no client CA is configured";
  return [{ service, label: "CLIENT_CERTIFICATE", problem, remedy: "set l7_client_authorities to a CA file" }];
}

/** Makes a dedicated TLS port request client certificates if its service requires them. */
function withClientVerification(frontend: Frontend, { http }: Backend, shared: FrontendTls | undefined): Frontend {
  const { clientAuthorities, revision } = shared ?? {};
  if (frontend.tls === undefined || http?.clientCertificate !== true || clientAuthorities === undefined)
    return frontend;
  return { ...frontend, tls: { ...frontend.tls, clientAuthorities, ...(revision !== undefined && { revision }) } };
}

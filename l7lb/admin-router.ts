import { type Directive, directive } from "./directive.ts";
import type { Backend, Frontend, FrontendTls, Pool, Server } from "./pool.ts";

/** The name of both the pool and its backend. */
export const ADMIN_ROUTER = "admin-router";

export interface AdminRouterOptions {
  /** The listen address. An empty string means all addresses. */
  readonly address: string;
  readonly port: number;
  /** The port that redirects to HTTPS, or 0 to disable the redirect. */
  readonly httpPort: number;
  readonly tls: FrontendTls;
  /**
   * The CA file that verifies the masters' certificates. If `masterName` is not empty, the certificates must also match
   * that name.
   */
  readonly authorities: string;
  readonly masterName: string;
  /** The Admin Router port on each master. */
  readonly masterPort: number;
}

export interface Master {
  readonly id: string;
  readonly address: string;
}

/**
 * Retries read-only requests if a master fails while handling them. Event streams can be idle for a long time, so the
 * server timeout is long. Connections to a master are closed when that master is marked down.
 */
const RETRIES: readonly Directive[] = [
  // The retry limit is high because HAProxy can select a failed master again until that master is marked down. A
  // connection error triggers an immediate health check.
  directive`retries 100`,
  directive`default-server observe layer4 error-limit 1 on-error sudden-death fastinter 100ms`,
  directive`retry-on conn-failure empty-response response-timeout`,
  directive`http-request disable-l7-retry unless { method GET HEAD OPTIONS }`,
  directive`timeout server 1h`,
  directive`default-server on-marked-down shutdown-sessions`,
];

const ABSOLUTE_URL_PATTERN = directive`'^https?://[^/]+(/.*)?$'`;
const BALANCER_URL = directive`'https://%[var(txn.authority)]\\1'`;

/**
 * Admin Router redirects to absolute URLs that combine the requested hostname with Admin Router's own scheme and port.
 * Rewrite these URLs so that browsers stay on the load balancer.
 */
const LOCATION_REWRITES: readonly Directive[] = [
  directive`http-request set-var(txn.authority) req.hdr(host)`,
  directive`http-request set-var(txn.name) req.hdr(host),host_only,lower`,
  directive`http-response set-var(txn.target) res.hdr(location),field(3,/),host_only,lower`,
  directive`http-response replace-header Location ${ABSOLUTE_URL_PATTERN} ${BALANCER_URL} if { var(txn.target),strcmp(txn.name) eq 0 }`,
];

/** Builds the pool that terminates TLS with the operator's certificate and proxies requests to the masters. */
export function buildAdminRouterPool(options: AdminRouterOptions, masters: readonly Master[]): Pool {
  const { address, port, httpPort, tls } = options;
  const common = { address, mode: "http", by: "fallback", fallback: ADMIN_ROUTER } as const;
  const frontends: Frontend[] = [
    { ...common, name: "https", port, tls },
    ...(httpPort === 0
      ? []
      : [{ ...common, name: "http", port: httpPort, redirectUnless: [], httpsPort: port, challenges: true }]),
  ];
  const backend = buildAdminRouterBackend(options, masters);
  return { frontends, backends: new Map([[backend.name, backend]]), routes: [], applications: new Map() };
}

export function buildAdminRouterBackend(options: AdminRouterOptions, masters: readonly Master[]): Backend {
  const { authorities, masterName, masterPort } = options;
  return {
    name: ADMIN_ROUTER,
    mode: "http",
    balance: directive`roundrobin`,
    check: { kind: "tcp", intervalSeconds: 1, timeoutSeconds: 2, fall: 2 },
    http: { forwarded: { for: true, port: true, proto: true } },
    serverTls: { authorities, ...(masterName !== "" && { name: masterName }) },
    extra: [...RETRIES, ...LOCATION_REWRITES],
    servers: masters.map(
      ({ id, address: ip }): Server => ({ ip, port: masterPort, weight: 1, task: id, mustProve: true }),
    ),
  };
}

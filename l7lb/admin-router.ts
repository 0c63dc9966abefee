import { type Directive, directive } from "./directive.ts";
import type { Backend, Frontend, FrontendTls, Pool, Server } from "./pool.ts";

/** Name of the pool, and of its backend. */
export const ADMIN_ROUTER = "admin-router";

export interface AdminRouterOptions {
  /** Where browsers connect; an empty address stands for all. */
  readonly address: string;
  readonly port: number;
  /** Leads to the port of HTTPS; 0: none. */
  readonly httpPort: number;
  readonly tls: FrontendTls;
  /** PEM file with those who sign the certificates of the masters, and the name in these; empty: any. */
  readonly authorities: string;
  readonly masterName: string;
  /** Port of Admin Router. */
  readonly masterPort: number;
}

/** A master, as nodes tell of themselves. */
export interface Master {
  readonly id: string;
  readonly address: string;
}

/** Requests that change nothing may be sent again when a master ends in the middle of one. Streams of events are silent
 *  for long, and end with their master. */
const RETRIES: readonly Directive[] = [
  // Each goes to another master, but may come back to one that is gone and not yet known to be. A failure has it looked
  // at once.
  directive`retries 100`,
  directive`default-server observe layer4 error-limit 1 on-error sudden-death fastinter 100ms`,
  directive`retry-on conn-failure empty-response response-timeout`,
  directive`http-request disable-l7-retry unless { method GET HEAD OPTIONS }`,
  directive`timeout server 1h`,
  directive`default-server on-marked-down shutdown-sessions`,
];

const WHOLE_URL = directive`'^https?://[^/]+(/.*)?$'`;
const HERE = directive`'https://%[var(txn.authority)]\\1'`;

/** Admin Router makes a whole URL of each redirect, by the name that it was asked for but with a port and a scheme of
 *  its own: browsers are to stay where they are. */
const LOCATIONS: readonly Directive[] = [
  directive`http-request set-var(txn.authority) req.hdr(host)`,
  directive`http-request set-var(txn.name) req.hdr(host),host_only,lower`,
  directive`http-response set-var(txn.target) res.hdr(location),field(3,/),host_only,lower`,
  directive`http-response replace-header Location ${WHOLE_URL} ${HERE} if { var(txn.target),strcmp(txn.name) eq 0 }`,
];

/** The masters behind the operator's own certificate. */
export function adminRouterPool(options: AdminRouterOptions, masters: readonly Master[]): Pool {
  const { address, port, httpPort, tls } = options;
  const common = { address, mode: "http", by: "fallback", fallback: ADMIN_ROUTER } as const;
  const frontends: Frontend[] = [
    { ...common, name: "https", port, tls },
    ...(httpPort === 0
      ? []
      : [{ ...common, name: "http", port: httpPort, redirectUnless: [], httpsPort: port, challenges: true }]),
  ];
  const backend = adminRouterBackend(options, masters);
  return { frontends, backends: new Map([[backend.name, backend]]), routes: [], applications: new Map() };
}

export function adminRouterBackend(options: AdminRouterOptions, masters: readonly Master[]): Backend {
  const { authorities, masterName, masterPort } = options;
  return {
    name: ADMIN_ROUTER,
    mode: "http",
    balance: directive`roundrobin`,
    check: { kind: "tcp", intervalSeconds: 1, timeoutSeconds: 2, fall: 2 },
    http: { forwarded: { for: true, port: true, proto: true } },
    serverTls: { authorities, ...(masterName !== "" && { name: masterName }) },
    extra: [...RETRIES, ...LOCATIONS],
    servers: masters.map(
      ({ id, address: ip }): Server => ({ ip, port: masterPort, weight: 1, task: id, mustProve: true }),
    ),
  };
}

import { formatHostPort } from "../lib/net/endpoint.ts";
import type { Directive } from "./directive.ts";

// The desired state of a layer 7 load balancer. The model is independent of HAProxy's syntax. Task labels, pool
// definitions and built-in pools all use this model.

export type Mode = "http" | "tcp";

/** Everything that one HAProxy instance serves. */
export interface Pool {
  readonly frontends: readonly Frontend[];
  /** Keyed by name. */
  readonly backends: ReadonlyMap<string, Backend>;
  /** The routing table for frontends with `by: "routes"`. */
  readonly routes: readonly Route[];
  /** Maps lowercase application IDs to backends, for frontends that route by `X-Marathon-App-Id`. */
  readonly applications: ReadonlyMap<string, string>;
  /** The paths of the applications that those frontends serve only in part. `host` is a key of `applications`. */
  readonly applicationRoutes?: readonly Route[];
  /** ACME challenge responses by URL path, for frontends with `challenges`. */
  readonly challenges?: ReadonlyMap<string, string>;
  /** The hostnames and wildcards that have a certificate on the shared HTTPS port. */
  readonly certified?: readonly string[];
  readonly management?: readonly ManagementListener[];
  /** Validated lines for the end of the `global` section. */
  readonly globalLines?: readonly Directive[];
  /** Validated lines for the end of the `defaults` section. */
  readonly defaultLines?: readonly Directive[];
}

/** The `backend` of a route that only keeps requests from shorter routes. No backend can have this name. */
export const NO_BACKEND = "(none)";

export const EMPTY_POOL: Pool = { frontends: [], backends: new Map(), routes: [], applications: new Map() };

/** A TCP port that HAProxy listens on. */
export interface Listener {
  /** Unique among the pool's listeners: letters, digits, `.`, `-`, `_`, `:`. */
  readonly name: string;
  /** An IPv4 or IPv6 address in canonical form. An empty string means all addresses. */
  readonly address: string;
  /** 1 … 65535. */
  readonly port: number;
  /** The agent's setting that requests the listener, if any. */
  readonly setting?: string;
}

/** A listener that serves the health check at marathon-lb's path. */
export interface ManagementListener extends Listener {
  /** Also serves statistics and metrics. */
  readonly statistics: boolean;
  /** The operator did not request the listener, so a port conflict is harmless. */
  readonly isOptional?: boolean;
  /** Forwards requests whose path and query start with one of `prefixes` to an HTTP server on a Unix socket. */
  readonly forward?: { readonly socket: string; readonly prefixes: readonly string[] };
}

/** A listener for client connections. */
export interface Frontend extends Listener {
  readonly mode: Mode;
  /** The routing method. Unmatched requests go to `fallback`, or get status 503 if there is none. */
  readonly by: "routes" | "application" | "rules" | "fallback";
  /** The first matching rule wins. */
  readonly rules?: readonly Rule[];
  readonly fallback?: string;
  /** Serves ACME HTTP-01 challenges. */
  readonly challenges?: boolean;
  /** Absent for plaintext frontends. */
  readonly tls?: FrontendTls;
  /** If set, redirects every request to HTTPS unless it matches one of these conditions. */
  readonly redirectUnless?: readonly Condition[];
  /** The redirect's target port. Defaults to 443. */
  readonly httpsPort?: number;
  /** Additional validated configuration lines. */
  readonly extra?: readonly Directive[];
  /**
   * Validated lines that belong to one backend and are omitted with it. A `use_backend` line takes precedence over the
   * frontend's routing method.
   */
  readonly backendRules?: readonly BackendRules[];
  /** Validated options for the bind line. */
  readonly bindOptions?: Directive;
}

export interface BackendRules {
  readonly backend: string;
  readonly lines: readonly Directive[];
  /** The condition for the requests that the lines can affect. Defaults to all requests. */
  readonly scope?: Directive;
}

/** A frontend's TLS configuration. At least one of `certificates` and `list` must be set. */
export interface FrontendTls {
  /** Absolute paths of PEM files: certificate, chain and key. */
  readonly certificates?: readonly string[];
  /** Absolute path of the crt-list file, which maps hostnames to certificates. */
  readonly list?: string;
  /** Absolute path of the client CA file. Client certificates remain optional during the handshake. */
  readonly clientAuthorities?: string;
  /** A value that changes whenever a certificate update requires a reload. */
  readonly revision?: string;
}

/** Maps a hostname and path prefix to a backend. */
export interface Route {
  /** Lowercase. `*.example.com` matches all subdomains, and `*` matches any name. */
  readonly host: string;
  /** A path prefix, such as `/` or `/cart`. The longest match wins. */
  readonly path: string;
  readonly ignoreCase: boolean;
  /**
   * The route's priority. If this route's path is a prefix of the path of a route with a lower weight, this route is
   * selected even though its path is shorter.
   */
  readonly weight: number;
  readonly backend: string;
}

/** A condition on a request. All specified fields must match. Patterns are PCRE regular expressions. */
export interface Condition {
  readonly host?: string;
  readonly hostPattern?: string;
  readonly path?: string;
  readonly pathBegin?: string;
  readonly pathEnd?: string;
  readonly pathPattern?: string;
}

export interface Rule extends Condition {
  readonly backend: string;
}

/** A group of load-balanced servers. */
export interface Backend {
  /** Unique among the backends: letters, digits, `.`, `-`, `_`, `:`. */
  readonly name: string;
  readonly mode: Mode;
  readonly balance: Directive;
  /** The cookie name for sticky sessions. */
  readonly sticky?: string;
  readonly check?: Check;
  /** The longest time that a server may send nothing. Defaults to the node's setting. */
  readonly timeoutMs?: number;
  /** The allowed client prefixes. If absent, all clients are allowed. */
  readonly allowed?: readonly string[];
  readonly http?: HttpOptions;
  /** The servers use HTTP/2 without TLS (h2c), for example for gRPC. */
  readonly http2?: boolean;
  /** Enables TLS to the servers. Their certificates are verified only if `authorities` specifies a CA file. */
  readonly serverTls?: { readonly authorities?: string; readonly name?: string };
  readonly extra?: readonly Directive[];
  readonly servers: readonly Server[];
  /** The settings to use instead if HAProxy rejects the backend. Without them, a rejected backend is omitted. */
  readonly defaults?: Omit<Backend, "name" | "servers" | "targets" | "defaults">;
  /** Fixed destinations. Each address of a target becomes a server. */
  readonly targets?: readonly Target[];
}

export interface Target extends Pick<Server, "port" | "weight" | "options" | "mustProve"> {
  /** A hostname or an IP address. */
  readonly host: string;
}

/** Request and response processing for a backend. */
export interface HttpOptions {
  /** Selects the `X-Forwarded-*` headers to add. */
  readonly forwarded: { readonly for: boolean; readonly port: boolean; readonly proto: boolean };
  readonly auth?: {
    readonly realm: string;
    readonly user: string;
    readonly hash: string;
    /** Validated `user` and `group` lines that replace the single user. */
    readonly users?: readonly Directive[];
  };
  /** Validated lines that see the request before `host` and `rewrite` change it. */
  readonly rules?: readonly Directive[];
  /** Requires a verified client certificate. */
  readonly clientCertificate?: boolean;
  /** Redirects requests on the shared plaintext ports to HTTPS. `certified` does so only for `Pool.certified`. */
  readonly redirectToHttps?: boolean | "certified";
  /** Unlike marathon-lb's, the redirect keeps the request's method, and names an unusual HTTPS port. */
  readonly isRedirectExact?: boolean;
  /** Refuses a plaintext request instead of requesting the password of `auth`. */
  readonly hidesLogin?: boolean;
  /** Maximum requests per second per client. Excess requests get status 429. */
  readonly rateLimit?: number;
  /** Compresses responses if the client supports it and the task has not already done so. */
  readonly compress?: boolean;
  /** The `max-age` of the `Strict-Transport-Security` header. */
  readonly hstsSeconds?: number;
  /** Adds the `Strict-Transport-Security` header to plaintext responses too. */
  readonly hstsAlways?: boolean;
  /** Redirects `/` to this path. */
  readonly rootRedirect?: string;
  /** Overrides the Host header sent to the server. */
  readonly host?: string;
  /** Replaces the path prefix `from` with `to` in requests. Use `locationBelow` to reverse this in responses. */
  readonly rewrite?: { readonly from: string; readonly to: string };
  /**
   * A path prefix to add to Location response headers that are relative, or that name the requested host, the server's
   * address, `host` or one of `locationHosts`. Redirects to other sites are unchanged.
   */
  readonly locationBelow?: string;
  /** If set, only redirects below this path are rewritten, and `locationBelow` replaces it. No trailing slash. */
  readonly locationFrom?: string;
  readonly locationHosts?: readonly string[];
}

/** An active health check that HAProxy runs. */
export interface Check {
  readonly kind: "tcp" | "http";
  /** The request path for an HTTP check. */
  readonly path?: string;
  readonly intervalSeconds: number;
  readonly timeoutSeconds: number;
  /** The number of consecutive failures that marks a server down. */
  readonly fall: number;
  /** Defaults to the server's port. */
  readonly port?: number;
}

export interface Server {
  /** An IPv4 or IPv6 address in canonical form. */
  readonly ip: string;
  /** 1 … 65535. */
  readonly port: number;
  /** The relative share of new connections, from 0 to 256. A weight of 0 drains the server. */
  readonly weight: number;
  /** The health check port. Defaults to `port`. */
  readonly checkPort?: number;
  /** The server's health is unknown, so it receives no traffic until it passes a check. */
  readonly mustProve?: boolean;
  /** Validated options for the server line. The first server with a new set of options causes a reload. */
  readonly options?: Directive;
  /** The local address that `options` selects. A probe must use it too, or it would bypass the tunnel. */
  readonly source?: string;
  /** The reason for a weight of 0, for display. Example: `not ready`. */
  readonly reason?: string;
  /** The task ID, for display. */
  readonly task: string;
  /** Set if the task is used although its host is unreachable, because no other task is left. For display. */
  readonly isLost?: true;
  /** Set if the task belongs to the backend of this name, which shares this backend's routes. For display. */
  readonly sharedFrom?: string;
}

/** Returns `address:port`, which identifies a server within its backend. */
export function endpointOf({ ip, port }: Pick<Server, "ip" | "port">): string {
  return formatHostPort(ip, port);
}

// The input of the layer 7 load balancer. Ports and servers are symbolic, so that several instances can run the same
// input at the same time.

export const APPS = ["news", "shop", "wiki"] as const;
export const POOLS = ["edge", "inner"] as const;
/** The values of the `VHOST` label. */
export const VHOSTS = ["a.example", "b.example", "*.wild.example"] as const;
/** The hostnames that clients request. */
export const HOSTS = ["a.example", "b.example", "x.wild.example"] as const;
/** The ports that applications, pools and foreign programs compete for. */
export const OPEN_PORTS = ["port1", "port2", "port3", "port4"] as const;
export const SHARED_PORTS = ["http-port", "https-port", "application-port"] as const;
export const SERVER_COUNT = 64;

export type AppName = (typeof APPS)[number];
export type PoolName = (typeof POOLS)[number];
export type Hostname = (typeof HOSTS)[number];
export type OpenPort = (typeof OPEN_PORTS)[number];
export type PortName = OpenPort | (typeof SHARED_PORTS)[number];

export interface World {
  readonly apps: Readonly<Partial<Record<AppName, App | undefined>>>;
  readonly pools: Readonly<Partial<Record<PoolName, PoolSpec | undefined>>>;
  /** The version of each hostname's certificate. */
  readonly certificates: Readonly<Partial<Record<Hostname, 1 | 2 | undefined>>>;
  /** The ports that a foreign program listens on. */
  readonly taken: readonly PortName[];
}

export interface App {
  /** `absent` if Marathon does not have the application, and otherwise the protocol of its health check. */
  readonly marathon: "absent" | "unchecked" | "HTTP" | "MESOS_HTTP";
  readonly vhosts: readonly (typeof VHOSTS)[number][];
  /** `prefix` routes only `/api`, and `stripped` also removes that prefix. */
  readonly path: "any" | "prefix" | "stripped";
  readonly port: OpenPort | undefined;
  readonly access: "open" | "allowed" | "denied" | "password" | "invalid";
  /**
   * `portless` closes the service port, and `frontend` adds an access rule to it. The agent refuses an `invalid`
   * template. Only HAProxy detects the error in a `rejected` one.
   */
  readonly template: "none" | "header" | "deny" | "portless" | "frontend" | "invalid" | "rejected";
  /** Takes effect only if {@link isTcp} is true. */
  readonly prefersTcp: boolean;
  readonly tasks: readonly AppTask[];
}

export interface AppTask {
  readonly id: number;
  /** The index of the server that the task runs. */
  readonly server: number;
  readonly state: "healthy" | "starting" | "unhealthy" | "killing";
}

export interface PoolSpec {
  readonly frontends: readonly PoolFrontend[];
  /** Replaces the Host header and removes the prefix `/api`. */
  readonly rewrites: boolean;
  readonly hasHttpCheck: boolean;
  /** The defect of a later update, which must not take effect. */
  readonly rejected?: "pattern" | "certificate" | undefined;
}

export interface PoolFrontend {
  readonly port: OpenPort;
  readonly app: AppName;
  /** The application for requests to `b.example`. */
  readonly other: AppName | undefined;
}

/** Returns true if the server fails HTTP health checks. It still answers other requests. */
export function isFailing(server: number): boolean {
  return server % 8 === 7;
}

export function isTcp({ prefersTcp, port, vhosts, path, access, template }: App): boolean {
  const usesHttp = vhosts.length > 0 || path !== "any" || access === "password" || template !== "none";
  return prefersTcp && port !== undefined && !usesHttp;
}

export function hasCheck({ marathon }: App): boolean {
  return marathon === "HTTP" || marathon === "MESOS_HTTP";
}

export function listUsedApps({ frontends }: PoolSpec): AppName[] {
  return APPS.filter((name) => frontends.some(({ app, other }) => app === name || other === name));
}

/** Lists the entries that have a value, sorted by key. */
export function listEntries<Key extends string, Value>(
  record: Readonly<Partial<Record<Key, Value | undefined>>>,
): [Key, Value][] {
  const entries = Object.entries(record).filter(([, value]) => value !== undefined) as [Key, Value][];
  return entries.sort(([a], [b]) => (a < b ? -1 : 1));
}

import { extractL7Labels } from "../../../inventory/l7-labels.ts";
import type { Health, Task } from "../../../inventory/task.ts";
import { sampleTask } from "../../support/cluster/facts.ts";
import { type App, type AppTask, hasCheck, isTcp, listUsedApps, type PoolSpec, type PortName } from "./world.ts";

// Renders the symbolic input as labels, tasks, Marathon applications and pool definitions.

export const ADDRESS = "127.0.0.1";
export const CREDENTIALS = "user:secret";

/** The real ports of one instance. */
export interface Ports {
  readonly listeners: Readonly<Record<PortName, number>>;
  readonly servers: readonly number[];
}

const ACCESS_LABELS: Readonly<Record<App["access"], object>> = {
  open: {},
  allowed: { HAPROXY_0_BACKEND_NETWORK_ALLOWED_ACL: "127.0.0.0/8" },
  denied: { HAPROXY_0_BACKEND_NETWORK_ALLOWED_ACL: "192.0.2.0/24" },
  password: { HAPROXY_0_AUTH: "realm:user:$1$salt$ez2vlPGdaLYkJam5pWs/Y1" },
  invalid: { HAPROXY_0_BACKEND_NETWORK_ALLOWED_ACL: "127.0.0.0/88" },
};

const TEMPLATE_LABELS: Readonly<Record<App["template"], object>> = {
  none: {},
  header: { HAPROXY_0_BACKEND_HTTP_OPTIONS: "  http-request set-header X-Template applied\n" },
  deny: { HAPROXY_0_BACKEND_HTTP_OPTIONS: "  http-request deny if {{ path_end /x }}\n" },
  portless: { HAPROXY_0_FRONTEND_HEAD: "", HAPROXY_0_FRONTEND_BACKEND_GLUE: "" },
  frontend: { HAPROXY_0_FRONTEND_BACKEND_GLUE: "  http-request deny if {{ path_end /x }}\n  use_backend {backend}\n" },
  invalid: { HAPROXY_0_BACKEND_HTTP_OPTIONS: "  http-request deny if {undefinedPlaceholder}\n" },
  rejected: { HAPROXY_0_BACKEND_HTTP_OPTIONS: "  http-request deny if {{ no_such_fetch }}\n" },
};

function renderLabels(app: App, { listeners }: Ports): Record<string, string> {
  const { vhosts, path, port, access, template, marathon } = app;
  return {
    HAPROXY_GROUP: "external",
    HAPROXY_0_MODE: isTcp(app) ? "tcp" : "http",
    ...(vhosts.length > 0 && { HAPROXY_0_VHOST: vhosts.join(",") }),
    ...(vhosts.length > 0 && path !== "any" && { HAPROXY_0_PATH: "/api" }),
    ...(path === "stripped" && { HAPROXY_0_HTTP_BACKEND_PROXYPASS_PATH: "/api" }),
    // A Marathon application defines its service port without a label.
    ...(port !== undefined && marathon === "absent" && { HAPROXY_0_PORT: String(listeners[port]) }),
    ...TEMPLATE_LABELS[template],
    ...ACCESS_LABELS[access],
  };
}

function formatTaskId(name: string, { id }: AppTask): string {
  return `${name}.instance-00000000-0000-4000-8000-${String(id).padStart(12, "0")}._app.1`;
}

/** Returns the health that Mesos reports. Mesos does not know the results of Marathon's own checks. */
export function reportedHealth({ marathon }: App, { state }: AppTask): Health {
  if (marathon === "HTTP" || state === "starting") return "unknown";
  return state === "unhealthy" ? "unhealthy" : "healthy";
}

export function renderTasks(name: string, app: App, ports: Ports): Task[] {
  const l7 = extractL7Labels(Object.entries(renderLabels(app, ports)));
  return app.tasks.map((task) =>
    sampleTask({
      id: formatTaskId(name, task),
      name,
      mode: "host",
      addresses: [],
      agent: { id: "S0", addresses: [ADDRESS] },
      ports: [{ name: "http", protocol: "tcp", host: ports.servers[task.server] ?? 0, vips: [] }],
      state: task.state === "killing" ? "killing" : "running",
      health: reportedHealth(app, task),
      ...(l7 && { l7 }),
    }),
  );
}

export function renderMarathonApp(name: string, app: App, ports: Ports): object {
  const timing = { intervalSeconds: 1, timeoutSeconds: 20, maxConsecutiveFailures: 1 };
  const renderResult = ({ state }: AppTask): object => ({
    alive: state === "healthy" || state === "killing",
    consecutiveFailures: state === "unhealthy" ? 1 : 0,
  });
  return {
    id: `/${name}`,
    instances: app.tasks.length,
    labels: renderLabels(app, ports),
    networks: [{ mode: "host" }],
    portDefinitions: [{ name: "http", protocol: "tcp", port: app.port === undefined ? 0 : ports.listeners[app.port] }],
    healthChecks: hasCheck(app) ? [{ protocol: app.marathon, path: "/health", portIndex: 0, ...timing }] : [],
    tasks: app.tasks.map((task) => ({
      id: formatTaskId(name, task),
      host: ADDRESS,
      ports: [ports.servers[task.server]],
      state: task.state === "killing" ? "TASK_KILLING" : "TASK_RUNNING",
      healthCheckResults: hasCheck(app) ? [renderResult(task)] : [],
    })),
  };
}

export function renderPool(name: string, pool: PoolSpec, { listeners }: Ports): object {
  const { rejected, rewrites, hasHttpCheck } = pool;
  const frontends = pool.frontends.map(({ port, app, other }) => ({
    bindPort: listeners[port],
    protocol: "HTTP",
    linkBackend: { defaultBackend: app, map: other === undefined ? [] : [{ hostEq: "b.example", backend: other }] },
    // JavaScript accepts this regular expression, but PCRE does not.
    ...(rejected === "pattern" && { linkBackend: { map: [{ hostReg: "[^]", backend: app }] } }),
    ...(rejected === "certificate" && { protocol: "HTTPS", certificates: ["$SECRETS/missing"] }),
  }));
  const backends = listUsedApps(pool).map((app) => ({
    name: app,
    protocol: "HTTP",
    services: [{ marathon: { serviceID: `/${app}` }, endpoint: { portName: "http" } }],
    ...(rewrites && { rewriteHttp: { host: "inner.example", path: { fromPath: "/api", toPath: "/" } } }),
    ...(hasHttpCheck && { customCheck: { httpchk: true, httpchkMiscStr: "GET /health" } }),
  }));
  return { apiVersion: "V2", name, haproxy: { frontends, backends } };
}

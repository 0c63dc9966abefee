import { proxyName, renderBinds } from "./config-frontend.ts";
import { renderFirstStep } from "./config-request.ts";
import { type Directive, directive, word } from "./directive.ts";
import type { HaproxyEnvironment } from "./environment.ts";
import type { ManagementListener, Pool } from "./pool.ts";

const STATISTICS_RULES: readonly Directive[] = [
  directive`  http-request use-service prometheus-exporter if { path /metrics }`,
  directive`  http-request return status 200 content-type text/plain lf-string %pid if { path /_haproxy_getpids }`,
  directive`  stats enable`,
  directive`  stats uri /haproxy?stats`,
  directive`  stats show-legends`,
];

/** Renders the sections that serve the health check, statistics and metrics at the same paths as marathon-lb. */
export function renderManagement(
  listener: ManagementListener,
  pool: Pool,
  environment: HaproxyEnvironment,
): Directive[][] {
  const { name, statistics, forward } = listener;
  const head = [
    directive`frontend ${word(proxyName(listener, pool))}`,
    ...renderBinds(listener, environment),
    directive`  mode http`,
    directive`  monitor-uri /_haproxy_health_check`,
    ...renderFirstStep(),
  ];
  const rules = statistics ? STATISTICS_RULES : [directive`  http-request return status 404`];
  if (forward === undefined) return [[...head, ...rules]];
  // Statistics rules in a frontend would take precedence over `use_backend`, so they need their own backend.
  const [local, remote] = [word(`${name}:local`), word(`${name}:forward`)];
  return [
    [
      ...head,
      ...forward.prefixes.map((prefix) => directive`  use_backend ${remote} if { pathq -m beg -- ${word(prefix)} }`),
      directive`  default_backend ${local}`,
    ],
    [directive`backend ${local}`, directive`  mode http`, ...rules],
    [directive`backend ${remote}`, directive`  mode http`, directive`  server command ${word(forward.socket)}`],
  ];
}

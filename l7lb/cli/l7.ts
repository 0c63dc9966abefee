import type { Command } from "commander";
import { type ApiOptions, queryAgent, withApi } from "../../agent/cli/api-option.ts";
import { EXIT } from "../../agent/cli/app.ts";
import { formatAge, type Line, show, table, verdict } from "../../agent/cli/output.ts";
import type { App } from "../../agent/feature.ts";
import type { PoolEntry } from "../api/l7.ts";
import { endpointOf } from "../pool.ts";
import {
  type BackendEntry,
  explainOutage,
  explainServer,
  formatPoolProblem,
  isInService,
  type ServerEntry,
} from "../report.ts";
import { addL7Check } from "./l7-check.ts";
import { addMarathonLb } from "./l7-marathon-lb.ts";

const MAX_IDLE_SERVERS = 3;

export function addL7(program: Command, app: App): void {
  const l7 = program.command("l7").description("inspect and run layer 7 load balancers");
  withApi(l7.command("ls"))
    .description("list services with their tasks and HAProxy state; exits 1 if a service has tasks but is not served")
    .action((options: ApiOptions) => list(app, options));
  addL7Check(l7, app);
  addMarathonLb(l7, app);
}

async function list(app: App, options: ApiOptions): Promise<void> {
  const pools = (await queryAgent(app, options, "/v1/l7")) as readonly PoolEntry[];
  show(app.out, options.json === true, pools, formatPools);
  if (!pools.every(isServed)) app.exitCode = EXIT.bad;
}

/** A backend without tasks is not an error, because its application may be scaled to zero. */
export function isServed({ failure, backends, blockedPorts = [] }: PoolEntry): boolean {
  return failure === undefined && blockedPorts.length === 0 && backends.every(isHealthy);
}

function isHealthy(backend: BackendEntry): boolean {
  return ["ok", "no tasks"].includes(summarizeBackendState(backend));
}

/** Formats one line per service, followed by the pool's problems. */
export function formatPools(pools: readonly PoolEntry[]): Line[] {
  if (pools.length === 0)
    return ["no layer 7 load balancer is running on this node (setting l7); to start one, run `dcos-net publish`"];
  return pools.flatMap((pool) => {
    const { name, failure, newestEvent, counters, backends, problems } = pool;
    const event = newestEvent === undefined ? "no event yet" : `last event ${formatAge(newestEvent * 1000)} ago`;
    const own = backends.map((each) => ({ ...each, servers: each.servers.filter(({ sharedFrom }) => !sharedFrom) }));
    const rows = own.map((backend) => [
      backend.name,
      backend.mode,
      `${backend.servers.filter((server) => isInService(server) && !isCutOff(server)).length}/${backend.servers.length}`,
      verdict(summarizeBackendState(backend), isHealthy(backend)),
      backend.reachedBy.join(" "),
    ]);
    return [
      `pool ${name}: ${event}, ${counters.changes} changes without reload, ${counters.reloads} reloads`,
      ...(failure === undefined ? [] : [`! ${failure}`]),
      ...table(["SERVICE", "MODE", "TASKS", "HAPROXY", "ROUTES"], rows),
      ...own.flatMap(formatIdleServers),
      ...own.flatMap(formatCutOff),
      ...backends.flatMap(formatSharing),
      ...problems.map(formatPoolProblem),
    ];
  });
}

/** Explains the first few servers that receive no traffic. */
function formatIdleServers(backend: BackendEntry): string[] {
  const idle = backend.servers.filter((server) => !isInService(server));
  const mark = explainOutage(backend) === undefined ? "note:" : "!";
  const lines = idle.slice(0, MAX_IDLE_SERVERS).map((server) => `${endpointOf(server)}: ${explainServer(server)}`);
  const rest = idle.length > lines.length ? [`${idle.length - lines.length} more tasks receive no traffic`] : [];
  return [...lines, ...rest].map((line) => `${mark} ${backend.name}, ${line}`);
}

/** A passing check of HAProxy is better evidence than the probes of the task's host. */
function isCutOff({ isLost, health }: ServerEntry): boolean {
  return isLost === true && health !== "up";
}

function formatCutOff(backend: BackendEntry): string[] {
  if (summarizeBackendState(backend) !== "unreachable") return [];
  return [`! ${backend.name}: all hosts of its ready tasks are unreachable; run \`dcos-net status\``];
}

function formatSharing({ name, servers }: BackendEntry): string[] {
  const others = [...new Set(servers.flatMap(({ sharedFrom }) => sharedFrom ?? []))].sort();
  return others.length === 0 ? [] : [`note: ${name} shares its requests with ${others.join(", ")}`];
}

function summarizeBackendState(backend: BackendEntry): string {
  if (backend.servers.length === 0) return "no tasks";
  const states = new Set(backend.servers.map(({ haproxy }) => haproxy).filter((state) => state !== "ok"));
  if (states.size > 0) return [...states].join(" ");
  if (explainOutage(backend) !== undefined) return "down";
  return backend.servers.filter(isInService).every(isCutOff) ? "unreachable" : "ok";
}

import type { Command } from "commander";
import type { PoolEntry } from "../../api/l7.ts";
import { formatAge, show, table } from "../../host/output.ts";
import type { BackendEntry } from "../../l7lb/report.ts";
import { type App, EXIT } from "../app.ts";
import { type ApiOptions, queryAgent, withApi } from "./api-option.ts";
import { addMarathonLb } from "./l7-marathon-lb.ts";

export function addL7(program: Command, app: App): void {
  const l7 = program.command("l7").description("inspect and run layer 7 load balancers");
  withApi(l7.command("ls"))
    .description("list services with their tasks and HAProxy state; exits 1 if HAProxy is out of sync")
    .action((options: ApiOptions) => list(app, options));
  addMarathonLb(l7, app);
}

async function list(app: App, options: ApiOptions): Promise<void> {
  const pools = (await queryAgent(app, options, "/v1/l7")) as readonly PoolEntry[];
  show(app.out, options.json === true, pools, formatPools);
  if (!pools.every(isServed)) app.exitCode = EXIT.bad;
}

function isServed({ failure, backends }: PoolEntry): boolean {
  return failure === undefined && backends.every((backend) => summarizeBackendState(backend) === "ok");
}

/** Formats one line per service, followed by the pool's problems. */
export function formatPools(pools: readonly PoolEntry[]): string[] {
  if (pools.length === 0) return ["no layer 7 load balancer is running on this node (setting l7)"];
  return pools.flatMap((pool) => {
    const { name, failure, newestEvent, counters, backends, problems } = pool;
    const event = newestEvent === undefined ? "no event yet" : `last event ${formatAge(newestEvent * 1000)} ago`;
    const rows = backends.map((backend) => [
      backend.name,
      backend.mode,
      `${backend.servers.filter(({ weight }) => weight > 0).length}/${backend.servers.length}`,
      summarizeBackendState(backend),
      backend.reachedBy.join(" "),
    ]);
    return [
      `pool ${name}: ${event}, ${counters.changes} changes without reload, ${counters.reloads} reloads`,
      ...(failure === undefined ? [] : [`! ${failure}`]),
      ...table(["SERVICE", "MODE", "TASKS", "HAPROXY", "ROUTES"], rows),
      ...problems.map(({ object, at, problem, remedy }) => `! ${object}${at ? `, ${at}` : ""}: ${problem}; ${remedy}`),
    ];
  });
}

function summarizeBackendState({ servers }: BackendEntry): string {
  const states = new Set(servers.map(({ haproxy }) => haproxy).filter((state) => state !== "ok"));
  return states.size === 0 ? "ok" : [...states].join(" ");
}

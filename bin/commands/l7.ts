import { type Command, Option } from "commander";
import { balancerResources } from "../../agent/l7lb/resources.ts";
import type { PoolEntry } from "../../api/l7.ts";
import { formatAge, show, table } from "../../host/output.ts";
import { requireRoot } from "../../host/self.ts";
import type { BackendEntry } from "../../l7lb/report.ts";
import { type App, EXIT } from "../app.ts";
import { type ApiOptions, queryAgent, withApi } from "./api-option.ts";
import { createDaemonLog } from "./daemon.ts";

export function addL7(program: Command, app: App): void {
  const l7 = program.command("l7").description("inspect and run layer 7 load balancers");
  withApi(l7.command("ls"))
    .description("list services with their tasks and HAProxy state; exits 1 if HAProxy is out of sync")
    .action((options: ApiOptions) => list(app, options));
  addRun(l7, app);
}

interface RunOptions {
  readonly marathon: readonly string[];
  readonly group: readonly string[];
  readonly strictMode?: boolean;
  readonly dontBindHttpHttps?: boolean;
  readonly sslCerts?: string;
}

/** marathon-lb options that are accepted and ignored, because the behavior is always enabled or does not apply. */
const IGNORED_OPTIONS = [
  ...["-s, --sse", "-H, --health-check", "--haproxy-map", "--group-https-by-vhost", "--skip-validation"],
  ...["--skip-config-cleanup", "-c, --command <command>", "--haproxy-config <file>"],
  ...["--max-reload-retries <count>", "--reload-interval <seconds>", "--archive-versions <count>"],
  ...["--min-serv-port-ip-per-task <port>", "--max-serv-port-ip-per-task <port>", "--lru-cache-capacity <count>"],
  ...["--max-backoff <seconds>", "--log-level <level>", "--log-format <format>", "--syslog-socket <path>"],
];

function addRun(l7: Command, app: App): void {
  const run = l7
    .command("marathon-lb")
    .description("run a standalone load balancer that accepts marathon-lb's options and environment")
    .argument(
      "[mode]",
      "marathon-lb's mode, sse or poll; ignored, because dcos-net always uses Marathon's event stream",
    )
    .requiredOption("--group <names...>", "HAPROXY_GROUP values to serve, or * for all")
    .option("-m, --marathon <urls...>", "Marathon URLs", ["http://master.mesos:8080"])
    .option("--strict-mode", "serve only ports with a HAPROXY_<n>_ENABLED label")
    .option("--dont-bind-http-https", "do not listen on ports 80 and 443 for virtual hosts")
    .option("--ssl-certs <files>", "comma-separated PEM files, each with a certificate and key");
  for (const option of IGNORED_OPTIONS) run.addOption(new Option(option).hideHelp());
  run.action((_: string | undefined, options: RunOptions) => runMarathonLb(app, options));
}

/** Runs until SIGTERM or SIGINT. HAProxy then stops too, as it does in the marathon-lb container. */
async function runMarathonLb(app: App, options: RunOptions): Promise<void> {
  const { marathon, group, strictMode, dontBindHttpHttps, sslCerts = "" } = options;
  requireRoot("start the load balancer");
  const { config } = app.settings();
  const log = createDaemonLog(config, "l7");
  const texts = ["", ...Array(101).keys()].flatMap((number) => {
    const text = app.env[`HAPROXY_SSL_CERT${number}`];
    return text ? [[`cert${number}.pem`, text] as const] : [];
  });
  const { startMarathonLb } = await import("../../agent/l7lb/marathon-lb.ts");
  const running = startMarathonLb({
    config,
    files: app.files,
    log,
    options: {
      marathon,
      group,
      strictMode: strictMode === true,
      sharedPorts: dontBindHttpHttps !== true,
      certificates: { texts: new Map(texts), paths: sslCerts.split(",").filter((path) => path !== "") },
    },
  });
  await new Promise((end) => process.once("SIGTERM", end).once("SIGINT", end));
  await running.stop();
  // Remove only this process's pools, because an agent may also run load balancers on this host.
  const ownPools = new Set([...running.pools()].map(({ name }) => name));
  for (const { pool, remove } of balancerResources({ config })) if (ownPools.has(pool)) await remove();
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

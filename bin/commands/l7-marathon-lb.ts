import { type Command, Option } from "commander";
import { balancerResources } from "../../agent/l7lb/resources.ts";
import { requireRoot } from "../../host/self.ts";
import type { App } from "../app.ts";
import { createDaemonLog } from "./daemon.ts";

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

export function addMarathonLb(l7: Command, app: App): void {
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

import { hostname, release } from "node:os";
import { resolve } from "node:path";
import { type Command, Option } from "commander";
import { apiAccess } from "../../agent/api/access.ts";
import { apiStateOf } from "../../agent/api-state.ts";
import { CniServer, wantsCniServer } from "../../agent/cni-server/start.ts";
import { RunningDiagnosis } from "../../agent/diagnosis/start.ts";
import type { RunningDns } from "../../agent/dns/start.ts";
import type { DockerService } from "../../agent/docker/start.ts";
import { RunningHistory } from "../../agent/diagnosis/history.ts";
import { mappedBridges } from "../../agent/host-firewall/mapped-bridges.ts";
import type { HostFirewall } from "../../agent/host-firewall/start.ts";
import type { RunningVips } from "../../agent/l4lb/start.ts";
import type { RunningL7 } from "../../agent/l7lb/start.ts";
import { type Agent, type AgentParts, startAgent } from "../../agent/overlay/start.ts";
import { type Api, startApi } from "../../api/server.ts";
import type { ApiState } from "../../api/state.ts";
import type { ClusterSource } from "../../cluster/source.ts";
import type { Config } from "../../host/config.ts";
import { bootId } from "../../host/process.ts";
import { requireRoot } from "../../host/self.ts";
import { ROLES, type Role } from "../../host/settings/node.ts";
import { endStandby } from "../../host/standby.ts";
import { UsedDataplanes } from "../../l4lb/used-dataplanes.ts";
import { systemClock } from "../../lib/clock.ts";
import { jsonLog, type Log } from "../../lib/log.ts";
import { Retries } from "../../lib/retries.ts";
import type { App } from "../app.ts";

interface Options {
  readonly nodes?: string;
  readonly node?: string;
  readonly role?: Role;
  readonly join?: string;
  readonly secretFile?: string;
  readonly runDir?: string;
}

/** `dcos-net agent`: the daemon of a node. */
export function addAgent(program: Command, app: App): void {
  program
    .command("agent")
    .description("the daemon of a node: keeps tunnel, bridges, routes and CNI configuration as its cluster demands")
    .addOption(new Option("--role <role>", "what this node is for (setting role)").choices(ROLES))
    .option("--join <addresses>", "nodes to join through, separated by commas (setting join)")
    .option("--secret-file <file>", "file with the cluster's secret (setting cluster_secret_file)")
    .option("--nodes <file>", "a static cluster, described in this file (setting nodes_file)")
    .option("--node <name>", "name of this node (setting node)")
    .option("--run-dir <dir>", "where status and lock go (setting run_dir)")
    .addHelpText(
      "after",
      `
With a secret file the node finds the others of its cluster by gossip, through those named with --join. Without one, or
with --nodes, the cluster is what the nodes file says.

Logs one JSON object a line on standard output. SIGTERM and SIGINT end it and leave the kernel as it is: containers
go on talking, and the other nodes wait for it to come back. SIGUSR1 does, too, and tells the others that it leaves.
SIGHUP reads nodes file, secrets and overlay configuration again; the nodes file is also read when it changes.`,
    )
    .action((options: Options) => runAgent(app, options));
}

async function runAgent(app: App, options: Options): Promise<void> {
  requireRoot("start the agent");
  const { config: settings, oddities } = app.settings();
  const config = withOptions(settings, options);
  const log = jsonLog(
    "agent",
    config.log_level,
    () => new Date(),
    (line) => void process.stdout.write(line),
  );
  for (const problem of oddities) log.warn("odd settings", { problem });
  // Before all else: an engine that boots waits for its plugins.
  const retries = new Retries(systemClock, log);
  const docker = config.docker === "on" ? await serveDocker(app, config, log, retries) : undefined;
  try {
    await serveNode(app, config, log, retries, options.nodes !== undefined, docker);
  } finally {
    retries.stop();
    await docker?.stop();
  }
}

/** Loads the part for Docker only where it is wanted. */
async function serveDocker({ kernel, files }: App, config: Config, log: Log, retries: Retries): Promise<DockerService> {
  const { startDocker } = await import("../../agent/docker/start.ts");
  return startDocker({ config, kernel, files, log, retries, bootId: bootId() });
}

/** Is the agent until it is told to end. */
async function serveNode(
  app: App,
  config: Config,
  log: Log,
  retries: Retries,
  isStatic: boolean,
  docker: DockerService | undefined,
): Promise<void> {
  const { kernel, files } = app;
  const source = await openSource(app, config, log, retries, isStatic);
  let agent: Agent;
  let dns: RunningDns | undefined;
  let vips: RunningVips | undefined;
  let l7: RunningL7 | undefined;
  const firewall = config.host_firewall === "on" ? await serveFirewall(app, config, log, docker) : undefined;
  const diagnosis = new RunningDiagnosis({ config, kernel, source, log });
  const findings = () => (diagnosis.hasBegun ? diagnosis.findings() : undefined);
  const narrow = () => diagnosis.narrow();
  if (config.l7_acme === "") source.facts.forgetUnsaid(["certificate"]);
  try {
    if (config.dns === "on") dns = await serveDns(app, config, log, source);
    else endStandby(files, config.run_dir);
    vips = await serveVips(app, config, log, retries, source, dns);
    if (config.l7 === "on" || config.l7_admin_router === "on") l7 = await serveL7(app, config, log, source);
    const onPass: AgentParts["onPass"] = (cluster, node, networks) => {
      diagnosis.expire();
      docker?.update(cluster, node, networks);
      dns?.update(cluster);
      firewall?.update(cluster, networks, source.self.addresses);
    };
    agent = startAgent({ config, source, kernel, files, log, onPass, findings, narrow, ...(vips && { vips }) });
  } catch (error) {
    await firewall?.stop();
    await l7?.stop();
    await vips?.stop();
    await dns?.stop(true);
    await source.stop(false);
    throw error;
  }
  void dns?.begin(vips?.named ?? Promise.resolve());
  const changes = new RunningHistory(source, () => diagnosis.findings());
  const tls = () => l7?.tls();
  const state = apiStateOf(source, agent, dns?.dns.state(), vips, l7, diagnosis, changes.history, retries, tls);
  diagnosis.begin(state);
  const cniServer = wantsCniServer(config) ? new CniServer(retries, log) : undefined;
  let api: Api | undefined;
  if (config.api_address !== "") {
    await retries.attempt("open the HTTP API", async () => {
      api = await openApi(app, config, state, log);
    });
  }
  process.on("SIGHUP", () => agent.reload());
  const leaving = await new Promise<boolean>((end) => {
    process.once("SIGTERM", () => end(false));
    process.once("SIGINT", () => end(false));
    process.once("SIGUSR1", () => end(true));
  });
  retries.stop();
  changes.stop();
  await api?.stop();
  diagnosis.stop();
  // First, while the names are whole and the run directory is ours: the next agent finds the standby there.
  await dns?.stop(leaving);
  await cniServer?.stop();
  await l7?.stop();
  await firewall?.stop();
  await vips?.stop();
  await agent.stop(leaving);
}

/** Loads what speaks to the host's firewalls only where it is wanted. */
async function serveFirewall(
  { kernel, files }: App,
  config: Config,
  log: Log,
  docker: DockerService | undefined,
): Promise<HostFirewall> {
  const { keepHostFirewallOpen } = await import("../../agent/host-firewall/start.ts");
  const otherBridges = () => [...(docker?.bridges() ?? []), ...mappedBridges(files, config.cni_dir)];
  return keepHostFirewallOpen({ config, kernel, files, log, otherBridges });
}

/** Loads the DNS server only where it is wanted. */
async function serveDns({ kernel, files }: App, config: Config, log: Log, source: ClusterSource): Promise<RunningDns> {
  const { RunningDns } = await import("../../agent/dns/start.ts");
  return new RunningDns({ config, kernel, files, log, source });
}

/** Loads the virtual IPs only where they are wanted, or were. */
async function serveVips(
  { kernel, files }: App,
  config: Config,
  log: Log,
  retries: Retries,
  source: ClusterSource,
  dns: RunningDns | undefined,
): Promise<RunningVips | undefined> {
  const parts = { config, kernel, files, log, retries };
  if (config.l4lb === "off") {
    if (new UsedDataplanes(files, config.state_dir).others(undefined).length === 0) return undefined;
    const { removeVips } = await import("../../agent/l4lb/start.ts");
    removeVips(parts);
    return undefined;
  }
  const { RunningVips } = await import("../../agent/l4lb/start.ts");
  return new RunningVips({ ...parts, source, dns });
}

/** Loads the balancers of layer 7 only where they are wanted. */
async function serveL7({ files }: App, config: Config, log: Log, source: ClusterSource): Promise<RunningL7> {
  const { RunningL7 } = await import("../../agent/l7lb/start.ts");
  return new RunningL7({ config, files, log, source });
}

function openApi({ kernel, files }: App, config: Config, state: ApiState, log: Log): Promise<Api> {
  const { api_address: address, api_port: port } = config;
  const access = apiAccess({ config, kernel, files, log });
  return startApi({ state, address, port, access, clock: systemClock, log });
}

/** Loads the static cluster or the one that gossips, whichever the node is in. */
async function openSource(
  app: App,
  config: Config,
  log: Log,
  retries: Retries,
  isStatic: boolean,
): Promise<ClusterSource> {
  const { kernel, files } = app;
  const name = config.node === "" ? hostname() : config.node;
  const parts = { config, name, linux: release(), files, log, retries };
  if (config.cluster_secret_file !== "" && !isStatic) {
    const { startClusterMode } = await import("../../cluster/cluster-mode.ts");
    return startClusterMode({ ...parts, kernel });
  }
  const { StaticCluster } = await import("../../cluster/static-cluster.ts");
  return new StaticCluster({ ...parts, clock: systemClock, random: Math.random });
}

function withOptions(config: Config, options: Options): Config {
  const { nodes, node, role, join, secretFile, runDir } = options;
  return {
    ...config,
    ...(nodes === undefined ? {} : { nodes_file: resolve(nodes) }),
    ...(node === undefined ? {} : { node }),
    ...(role === undefined ? {} : { role }),
    ...(join === undefined ? {} : { join }),
    ...(secretFile === undefined ? {} : { cluster_secret_file: resolve(secretFile) }),
    ...(runDir === undefined ? {} : { run_dir: resolve(runDir) }),
  };
}

import { mkdirSync, symlinkSync } from "node:fs";
import { formatCount } from "../agent/cli/output.ts";
import { identifyProcess, isAlive, type ProcessId } from "../agent/host/process.ts";
import { inspectorArguments } from "../agent/host/self.ts";
import { readStatus } from "../agent/status/status-file.ts";
import { parseOverlayNetworkText } from "../cluster/allocation/network.ts";
import { DEFAULT_ENCRYPTION_PORT } from "../cluster/definition/kinds/encryption.ts";
import { saveEncryption } from "../cluster/encryption/saved-mode.ts";
import { parseNodesFile } from "../cluster/networks/nodes-file.ts";
import { assessHealth, inspectHealth } from "../diagnosis/assess.ts";
import { DCOS_VIP_POOL } from "../lib/dcos/config.ts";
import { messageOf, NetError } from "../lib/error.ts";
import { readLastLines } from "../lib/storage/text-file.ts";
import { spawnDaemon } from "./daemon.ts";
import { dockerSettings, requireDocker, startEngines } from "./docker.ts";
import { labDown } from "./down.ts";
import { inNamespace, type LabContext, type LabRecord, withLabLock } from "./lab.ts";
import { type LabLayout, labLayout, type NodeLayout, nodeLayout } from "./layout.ts";
import { MAX_STEP_MS } from "./limit.ts";
import {
  buildLabNodes,
  checkMasters,
  type LabCluster,
  type LabNode,
  type LabOverlay,
  renderNodesFile,
  renderOverlayNetworkFile,
  selectOverlays,
  type Underlay,
  withNat,
} from "./topology.ts";
import { createUnderlay, type Impairments, UNDERLAY_BRIDGE } from "./underlay.ts";
import { requireZooKeeper, startZooKeeper, ZOOKEEPER_URL } from "./zookeeper.ts";

/** Symlinks to the executable, for commands in containers and for CNI plugins. */
const SYMLINK_NAMES = ["dcos-net", "dcos", "dcos-ipam", "dcos-portmap", "loopback"];
const POLL_MS = 50;
const LOG_LINES_SHOWN = 3;

export interface LabUpOptions extends Impairments {
  readonly name: string;
  readonly nodes: number;
  readonly overlays: readonly LabOverlay[];
  readonly ipv4Only: boolean;
  /** The underlay's address families, which may differ from the overlays' families. */
  readonly underlay: Underlay;
  /** The last host is behind a router that masquerades. */
  readonly nat: boolean;
  /** Undefined for a static cluster. */
  readonly cluster: LabCluster | undefined;
  /** Runs a separate Docker engine on every host. */
  readonly docker: boolean;
  /** Enables the layer 7 load balancer on every host. */
  readonly l7: boolean;
  /** Starts the cluster with the encryption mode `required`. */
  readonly encrypt?: boolean;
  /** Cancels startup and removes the partially created lab. */
  readonly signal: AbortSignal;
}

/**
 * Starts a cluster on this machine and waits for every agent to converge. Hosts are network namespaces connected by a
 * bridge in a separate namespace, so the caller's namespace is not modified. Validates the name and topology first, and
 * removes the lab if startup fails.
 */
export async function labUp(context: LabContext, options: LabUpOptions): Promise<void> {
  const { files, out } = context;
  const { overlays, ipv4Only } = options;
  const layout = labLayout(context.root, options.name);
  const hosts = buildLabNodes(options.nodes, ipv4Only || options.nat ? "ipv4" : options.underlay);
  const nodes = options.nat ? withNat(hosts) : hosts;
  const plan = planCluster(layout, nodes, options);
  // Load libnftables now to fail early if it is missing.
  context.kernel.nftables.table("inet", "dcos-net-lab");
  reserveLabName(context, layout);
  try {
    await withLabLock(context, layout, async () => {
      for (const { path, content, mode } of plan.files) files.write(path, content, mode);
      const record: LabRecord = { version: 1, name: options.name, nodes };
      linkPlugins(context, layout);
      if (options.l7) files.makeDirectory(layout.certificates, 0o700);
      await createUnderlay(context, layout, nodes, options, options.signal);
      out.note(`${formatCount(nodes.length, "host")} on a bridge: ${nodes.map(formatNodeAddresses).join("; ")}`);
      if (options.cluster?.zooKeeper === true) {
        await startZooKeeper(context, layout, UNDERLAY_BRIDGE);
        out.note(`ZooKeeper is listening at ${ZOOKEEPER_URL}`);
      }
      for (const { name } of options.cluster === undefined ? [] : nodes) {
        const setting = { mode: options.encrypt === true ? "required" : "off", port: DEFAULT_ENCRYPTION_PORT } as const;
        await saveEncryption(files, nodeLayout(layout, name).stateDir, setting);
      }
      const agents = await Promise.all(nodes.map((node) => startAgent(context, layout, node, plan.settings(node))));
      // Without encryption, a host behind NAT is unreachable and may never receive its assignment.
      const reachable = options.nat && options.encrypt !== true ? agents.slice(0, -1) : agents;
      await Promise.all(
        reachable.map((agent) => waitForConvergence(context, agent, reachable.length - 1, options.signal)),
      );
      if (options.docker)
        await startEngines(context, layout, nodes, selectOverlays(overlays, ipv4Only), options.signal);
      files.replace(layout.record, `${JSON.stringify(record, null, 2)}\n`);
    });
  } catch (error) {
    out.note(`removing lab ${options.name} because it failed to start: ${messageOf(error)}`);
    await labDown(context, options.name);
    throw error;
  }
}

type Settings = Readonly<Record<string, string>>;

/** The configuration for a lab's agents. */
interface ClusterPlan {
  readonly files: readonly { readonly path: string; readonly content: string; readonly mode: number }[];
  /** Returns a host's agent settings, excluding its directories. */
  readonly settings: (node: LabNode) => Settings;
}

/** Plans static or gossip-based membership. Throws a NetError if the topology is invalid. */
function planCluster(layout: LabLayout, nodes: readonly LabNode[], options: LabUpOptions): ClusterPlan {
  const { overlays, ipv4Only, cluster } = options;
  // The nodes file parser also checks for conflicts between overlays and host addresses.
  const nodesFile = renderNodesFile(nodes, overlays, ipv4Only);
  parseNodesFile(nodesFile, "the requested topology");
  if (options.docker) requireDocker();
  const extra = (node: LabNode) => ({
    // A lab has no route to the Internet, and the short DC/OS addresses are easier to tell from its hosts' addresses.
    l4lb_pool: DCOS_VIP_POOL,
    ...(options.docker && dockerSettings(nodeLayout(layout, node.name))),
    ...(options.nat && options.encrypt === true && node === nodes.at(-1) && { behind_nat: "yes" }),
    ...(options.l7 && { l7: "on", l7_certificates: layout.certificates }),
  });
  if (cluster === undefined) {
    const file = { path: layout.nodesFile, content: nodesFile, mode: 0o644 };
    return { files: [file], settings: (node) => ({ nodes_file: layout.nodesFile, ...extra(node) }) };
  }
  checkMasters(nodes.length, cluster);
  if (cluster.zooKeeper) requireZooKeeper();
  const network = renderOverlayNetworkFile(overlays, ipv4Only);
  parseOverlayNetworkText(network, "the requested topology");
  const secret = crypto.getRandomValues(new Uint8Array(32)).toBase64();
  return {
    files: [
      { path: layout.secret, content: `${secret}\n`, mode: 0o600 },
      { path: layout.overlayNetwork, content: network, mode: 0o644 },
    ],
    settings: (node) => ({ ...memberSettings(layout, nodes, cluster, node), ...extra(node) }),
  };
}

/**
 * Returns a host's gossip and overlay settings. Lab masters also get subnets, so that every host can run containers.
 */
function memberSettings(
  layout: LabLayout,
  nodes: readonly LabNode[],
  { masters, zooKeeper }: LabCluster,
  node: LabNode,
): Settings {
  const seeds = nodes.slice(0, masters);
  return {
    role: seeds.includes(node) ? "master" : "agent",
    join: seeds.map(({ address }) => address).join(","),
    cluster_secret_file: layout.secret,
    overlay_network_file: layout.overlayNetwork,
    overlay_store: zooKeeper ? ZOOKEEPER_URL : "file",
    overlay_subnets: "yes",
  };
}

/** Reserves the lab's name atomically by creating its directory. */
function reserveLabName({ files, root }: LabContext, layout: LabLayout): void {
  for (;;) {
    files.makeDirectory(root);
    try {
      mkdirSync(layout.dir, { mode: 0o755 });
      return;
    } catch (error) {
      const code = error instanceof Error && "code" in error ? error.code : undefined;
      // A concurrent `lab down` removed the parent directory between the two steps.
      if (code === "ENOENT") continue;
      if (code !== "EEXIST") throw error;
      throw new NetError("already-exists", {
        tried: `bring up lab ${layout.name}`,
        reason: `${layout.dir} exists, so a lab with this name is running or partially created`,
        remedy: `take it down with \`dcos-net lab down --lab ${layout.name}\`, or choose another name with --lab`,
      });
    }
  }
}

function linkPlugins({ executable }: LabContext, layout: LabLayout): void {
  mkdirSync(layout.bin);
  for (const name of SYMLINK_NAMES) symlinkSync(executable, `${layout.bin}/${name}`);
}

function formatNodeAddresses({ name, address, address6 }: LabNode): string {
  return `${name} ${[address, address6].filter((text) => text !== undefined).join(" ")}`;
}

interface StartedAgent {
  readonly paths: NodeLayout;
  readonly process: ProcessId | undefined;
}

/** Starts a detached agent in the host's namespace. */
async function startAgent(
  context: LabContext,
  layout: LabLayout,
  node: LabNode,
  settings: Settings,
): Promise<StartedAgent> {
  const { kernel, files, executable } = context;
  const paths = nodeLayout(layout, node.name);
  const hostSettings = {
    node: node.name,
    run_dir: paths.runDir,
    state_dir: paths.stateDir,
    cni_dir: paths.cniDir,
    data_dir: paths.leases,
    task_dir: paths.tasks,
  };
  // Hosts share the machine's cgroups, so use a data plane that is scoped to the network namespace.
  const config = { ...hostSettings, lab_dir: context.root, dns: "on", l4lb: "nftables", ...settings };
  files.replace(paths.config, `${JSON.stringify(config, null, 2)}\n`);
  // The lab owns this path, and the variable keeps `config set` from changing it.
  const env = { DCOS_NET_CNI_LOG_FILE: paths.cniLog };
  const command = [executable, ...inspectorArguments(paths.inspector), "--config", paths.config, "agent"];
  const pid = await inNamespace(kernel, paths.netns, (host) => spawnDaemon(host, command, paths.agentLog, { env }));
  return { paths, process: identifyProcess(pid) };
}

/** Waits for the agent's first successful reconciliation pass with all peers. */
async function waitForConvergence(
  { files, out }: LabContext,
  { paths, process: agent }: StartedAgent,
  peers: number,
  signal: AbortSignal,
): Promise<void> {
  const start = performance.now();
  for (;;) {
    const status = readStatus(files, paths.runDir);
    const isConnected = (status?.encryption?.encryptedPeers ?? status?.counts.peers ?? 0) >= peers;
    if (status !== undefined && assessHealth(status, paths.runDir).isReady && isConnected) {
      const elapsedMs = Math.round(performance.now() - start);
      out.note(
        `${paths.name}: agent (process ${status.process.pid}) converged after ${elapsedMs} ms, ${formatCount(peers, "peer")}`,
      );
      return;
    }
    signal.throwIfAborted();
    if (agent === undefined || !isAlive(agent)) throw agentFailure(paths, "the agent exited");
    if (performance.now() - start > MAX_STEP_MS) {
      const limit = `the agent did not become healthy within ${MAX_STEP_MS / 1000} s`;
      const [problem] = status === undefined ? [] : inspectHealth(files, status, paths.runDir).news;
      if (problem === undefined) throw agentFailure(paths, limit);
      throw new NetError("unavailable", { tried: `start host ${paths.name}`, reason: `${limit}: ${problem}` });
    }
    await Bun.sleep(POLL_MS);
  }
}

function agentFailure(paths: NodeLayout, what: string): NetError {
  return new NetError("unavailable", {
    tried: `start host ${paths.name}`,
    reason: `${what}; last log lines: ${readLogTail(paths.agentLog)}`,
    remedy: "run `dcos-net preflight` to check this machine's requirements",
  });
}

function readLogTail(path: string): string {
  return (readLastLines(path, LOG_LINES_SHOWN) ?? []).join(" | ");
}

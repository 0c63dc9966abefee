import { closeSync, mkdirSync, openSync, symlinkSync } from "node:fs";
import { count } from "../host/output.ts";
import { isAlive, type ProcessId, processOf } from "../host/process.ts";
import { healthOf, readStatus } from "../host/status-file.ts";
import { messageOf, NetError } from "../lib/error.ts";
import { readLastLines } from "../lib/text-file.ts";
import { parseOverlayNetworkText } from "../overlay/leader/network.ts";
import { parseNodesFile } from "../overlay/nodes-file.ts";
import { dockerSettings, requireDocker, startEngines } from "./docker.ts";
import { labDown } from "./down.ts";
import { inNamespace, type LabContext, type LabRecord, locked } from "./lab.ts";
import { type LabLayout, labLayout, type NodeLayout, nodeLayout } from "./layout.ts";
import { MAX_STEP_MS } from "./limit.ts";
import {
  checkMasters,
  type LabCluster,
  type LabNode,
  type LabOverlay,
  labNodes,
  nodesFileOf,
  overlayNetworkFileOf,
  overlaysOf,
  type Underlay,
  withNat,
} from "./topology.ts";
import { makeUnderlay, type Obstacles, UNDERLAY_BRIDGE } from "./underlay.ts";
import { requireZooKeeper, startZooKeeper, ZOOKEEPER_URL } from "./zookeeper.ts";

/** Names that the executable gets in a lab: its own, for commands in containers, and those of the plugins. */
const NAMES = ["dcos-net", "dcos", "dcos-ipam", "dcos-portmap", "loopback"];
const POLL_MS = 50;
const LOG_LINES_SHOWN = 3;

export interface LabUpOptions extends Obstacles {
  readonly name: string;
  readonly nodes: number;
  readonly overlays: readonly LabOverlay[];
  readonly ipv4Only: boolean;
  /** What the hosts have between them; the overlays may have more. */
  readonly underlay: Underlay;
  /** The last host is behind a router that masquerades. */
  readonly nat: boolean;
  /** Undefined for a static cluster. */
  readonly cluster: LabCluster | undefined;
  /** Every host has a Docker engine of its own. */
  readonly docker: boolean;
  /** Every host balances layer 7. */
  readonly l7: boolean;
  /** Ends the work; what was made is taken down again. */
  readonly signal: AbortSignal;
}

/** Brings up a cluster on this machine: hosts as network namespaces on a bridge in a namespace of its own, an agent
 *  in each. Nothing is created in the namespace of the caller. Returns when every agent has converged; on any failure
 *  everything is taken down again before the failure is thrown. Refuses a name in use and a wrong topology before
 *  anything is made. */
export async function labUp(context: LabContext, options: LabUpOptions): Promise<void> {
  const { files, out } = context;
  const { overlays, ipv4Only } = options;
  const layout = labLayout(context.root, options.name);
  const hosts = labNodes(options.nodes, ipv4Only || options.nat ? "ipv4" : options.underlay);
  const nodes = options.nat ? withNat(hosts) : hosts;
  const plan = planCluster(layout, nodes, options);
  // Loads libnftables, so that a machine without it hears so before anything is made.
  context.kernel.nftables.table("inet", "dcos-net-lab");
  claim(context, layout);
  try {
    await locked(context, layout, async () => {
      for (const { path, content, mode } of plan.files) files.write(path, content, mode);
      const record: LabRecord = { version: 1, name: options.name, nodes };
      linkPlugins(context, layout);
      if (options.l7) files.makeDirectory(layout.certificates, 0o700);
      await makeUnderlay(context, layout, nodes, options, options.signal);
      out.note(`${count(nodes.length, "host")} on a bridge: ${nodes.map(addressesOf).join("; ")}`);
      if (options.cluster?.zooKeeper === true) {
        await startZooKeeper(context, layout, UNDERLAY_BRIDGE);
        out.note(`a ZooKeeper serves at ${ZOOKEEPER_URL}`);
      }
      const agents = await Promise.all(nodes.map((node) => startAgent(context, layout, node, plan.settings(node))));
      // Nobody reaches a host behind NAT, so it may never get its part.
      const reached = options.nat ? agents.slice(0, -1) : agents;
      await Promise.all(reached.map((agent) => converged(context, agent, reached.length - 1, options.signal)));
      if (options.docker) await startEngines(context, layout, nodes, overlaysOf(overlays, ipv4Only), options.signal);
      files.replace(layout.record, `${JSON.stringify(record, null, 2)}\n`);
    });
  } catch (error) {
    out.note(`failed, taking lab ${options.name} down: ${messageOf(error)}`);
    await labDown(context, options.name);
    throw error;
  }
}

type Settings = Readonly<Record<string, string>>;

/** What the agents of a lab read. */
interface ClusterPlan {
  readonly files: readonly { readonly path: string; readonly content: string; readonly mode: number }[];
  /** Settings of a host's agent beside its own directories. */
  readonly settings: (node: LabNode) => Settings;
}

/** Decides how the hosts learn of each other. Throws a NetError for a topology that can't be. */
function planCluster(layout: LabLayout, nodes: readonly LabNode[], options: LabUpOptions): ClusterPlan {
  const { overlays, ipv4Only, cluster } = options;
  // Its parser also checks what the overlays and the hosts' addresses have to do with each other.
  const nodesFile = nodesFileOf(nodes, overlays, ipv4Only);
  parseNodesFile(nodesFile, "the topology asked for");
  if (options.docker) requireDocker();
  const extra = (node: LabNode) => ({
    ...(options.docker && dockerSettings(nodeLayout(layout, node.name))),
    ...(options.l7 && { l7: "on", l7_certificates: layout.certificates }),
  });
  if (cluster === undefined) {
    const file = { path: layout.nodesFile, content: nodesFile, mode: 0o644 };
    return { files: [file], settings: (node) => ({ nodes_file: layout.nodesFile, ...extra(node) }) };
  }
  checkMasters(nodes.length, cluster);
  if (cluster.zooKeeper) requireZooKeeper();
  const network = overlayNetworkFileOf(overlays, ipv4Only);
  parseOverlayNetworkText(network, "the topology asked for");
  const secret = crypto.getRandomValues(new Uint8Array(32)).toBase64();
  return {
    files: [
      { path: layout.secret, content: `${secret}\n`, mode: 0o600 },
      { path: layout.overlayNetwork, content: network, mode: 0o644 },
    ],
    settings: (node) => ({ ...memberSettings(layout, nodes, cluster, node), ...extra(node) }),
  };
}

/** Masters of a lab run containers, too, so that every host can be used. */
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

/** Makes the lab's directory, which is what claims the name: of two that try, one fails. */
function claim({ files, root }: LabContext, layout: LabLayout): void {
  for (;;) {
    files.makeDirectory(root);
    try {
      mkdirSync(layout.dir, { mode: 0o755 });
      return;
    } catch (error) {
      const code = error instanceof Error && "code" in error ? error.code : undefined;
      // The last of the other labs went down between the two steps and took the directory of labs with it.
      if (code === "ENOENT") continue;
      if (code !== "EEXIST") throw error;
      throw new NetError("already-exists", {
        tried: `bring up lab ${layout.name}`,
        said: `${layout.dir} exists, so a lab of this name is up or half up`,
        remedy: `take it down with \`dcos-net lab down --lab ${layout.name}\`, or choose another name with --lab`,
      });
    }
  }
}

function linkPlugins({ executable }: LabContext, layout: LabLayout): void {
  mkdirSync(layout.bin);
  for (const name of NAMES) symlinkSync(executable, `${layout.bin}/${name}`);
}

function addressesOf({ name, address, address6 }: LabNode): string {
  return `${name} ${[address, address6].filter((text) => text !== undefined).join(" ")}`;
}

interface StartedAgent {
  readonly place: NodeLayout;
  readonly process: ProcessId | undefined;
}

/** Starts the agent of a host inside its namespace, as a session of its own that outlives this command. */
async function startAgent(
  context: LabContext,
  layout: LabLayout,
  node: LabNode,
  settings: Settings,
): Promise<StartedAgent> {
  const { kernel, files, executable } = context;
  const place = nodeLayout(layout, node.name);
  const own = {
    node: node.name,
    run_dir: place.runDir,
    state_dir: place.stateDir,
    cni_dir: place.cniDir,
    data_dir: place.leases,
    task_dir: place.tasks,
  };
  // Hosts share the machine's control groups, so that only what works in their own namespaces tells them apart.
  const config = { ...own, lab_dir: context.root, dns: "on", l4lb: "nftables", ...settings };
  files.replace(place.config, `${JSON.stringify(config, null, 2)}\n`);
  const log = openSync(place.agentLog, "a", 0o644);
  try {
    const child = await inNamespace(kernel, place.netns, (host) =>
      host.enter(() =>
        Bun.spawn([executable, "--config", place.config, "agent"], {
          cwd: "/",
          env: { PATH: process.env["PATH"] ?? "/usr/sbin:/usr/bin:/sbin:/bin" },
          stdio: ["ignore", log, log],
          detached: true,
        }),
      ),
    );
    child.unref();
    return { place, process: processOf(child.pid) };
  } finally {
    closeSync(log);
  }
}

/** Waits until the agent has done its first good pass with all its peers. */
async function converged(
  { files, out }: LabContext,
  { place, process: agent }: StartedAgent,
  peers: number,
  signal: AbortSignal,
): Promise<void> {
  const start = performance.now();
  for (;;) {
    const status = readStatus(files, place.runDir);
    if (status !== undefined && healthOf(status, place.runDir).isReady && status.counts.peers >= peers) {
      const took = Math.round(performance.now() - start);
      out.note(
        `${place.name}: agent (process ${status.process.pid}) converged after ${took} ms, ${count(peers, "peer")}`,
      );
      return;
    }
    signal.throwIfAborted();
    if (agent === undefined || !isAlive(agent)) throw agentFailure(place, "its agent has ended");
    if (performance.now() - start > MAX_STEP_MS) {
      const limit = `not healthy within ${MAX_STEP_MS / 1000} s`;
      const [news] = status === undefined ? [] : healthOf(status, place.runDir).news;
      if (news === undefined) throw agentFailure(place, limit);
      throw new NetError("unavailable", { tried: `start host ${place.name}`, said: `${limit}: ${news}` });
    }
    await Bun.sleep(POLL_MS);
  }
}

function agentFailure(place: NodeLayout, what: string): NetError {
  return new NetError("unavailable", {
    tried: `start host ${place.name}`,
    said: `${what}; end of its log: ${lastLines(place.agentLog)}`,
    remedy: "see with `dcos-net preflight` what this machine lacks",
  });
}

function lastLines(path: string): string {
  return (readLastLines(path, LOG_LINES_SHOWN) ?? []).join(" | ");
}

import { runIn } from "../support/kernel/namespace-shell.ts";
import { ClusterLab } from "../support/lab/cluster.ts";
import { runDockerContainer } from "../support/lab/docker.ts";
import { openShortFlow, waitForShortcut } from "../support/overlay/flow-cache/shortcut-lab.ts";
import { enforcePolicies } from "../support/policy/lab.ts";
import { RawFlow } from "../support/traffic/raw-flow.ts";
import { PROBE_MS, retry } from "../support/wait.ts";
import { measureWorkRate, runOnOneCore } from "./cpu-time.ts";
import { checkPrograms } from "./dns-compare.ts";
import { type Benchmark, type Measurement, summarize } from "./measurement.ts";
import { measureAlternately } from "./paired.ts";
import { formatNumber } from "./report.ts";
import {
  CONNECTIONS,
  type Load,
  MANY_FLOWS,
  ONE_WAY_DATAGRAMS,
  REQUESTS,
  STREAM,
  startManyFlows,
} from "./tunnel-loads.ts";
import { attachPair, describePath, FIRST_PORT, openDockerOverlay, type TunnelPath } from "./tunnel-paths.ts";

// Compares hosts that have the settings of a preset with hosts that have only Docker's overlay, by the method of
// tunnel.ts. A second pair of Docker hosts is the control of every comparison.

const SLICE_SECONDS = 0.02;
const VIP = "11.9.9.9";
const SETTINGS = { shortcut: "on" };
const FIREWALL = "table inet user { chain forward { type filter hook forward priority 0; tcp dport 23 drop; }; }";
const POLICY = { name: "all", tasks: {}, ingress: [{ from: [{ network: "dcos" }] }] };
/** A step of this load takes ten times as long as a slice of the others. */
const FLOWS: Load = {
  name: `${formatNumber(MANY_FLOWS)} flows`,
  unit: "k/CPU-s",
  start: async (path) => startManyFlows(path),
};

/** The paths of Docker's overlay and of the control. */
type Baselines = readonly [TunnelPath, TunnelPath];
type Row = readonly [label: string, path: TunnelPath, minRatio: number];

export const SHORTCUT: Benchmark = {
  name: "shortcut",
  runs: 60,
  whyNot: () => (process.getuid?.() === 0 ? checkPrograms("dockerd", "busybox") : "needs root"),
  async run(runs) {
    const labs = [new ClusterLab(), new ClusterLab(), new ClusterLab(), new ClusterLab()] as const;
    try {
      return await measure(runs, ...labs);
    } finally {
      await Promise.all(labs.map((lab) => lab.close()));
    }
  },
};

async function measure(
  runs: number,
  cniLab: ClusterLab,
  dockerLab: ClusterLab,
  swarm: ClusterLab,
  control: ClusterLab,
) {
  const overlays: Baselines = [await openDockerOverlay(swarm), await openDockerOverlay(control)];
  const [cni, { docker, closed, local }] = [await openCni(cniLab), await openDocker(dockerLab)];
  const locals: Baselines = [await addNeighbor(swarm, overlays[0]), await addNeighbor(control, overlays[1])];
  const results: Measurement[] = [];
  const add = async (load: Load, baselines: Baselines, rows: readonly Row[], suffix = "") =>
    void results.push(...(await compare(load === FLOWS ? Math.ceil(runs / 6) : runs, load, baselines, rows, suffix)));

  const between = (goal: number): Row[] => [
    ["CNI", cni, goal],
    ["Docker", docker, goal],
    ["closed network", closed, goal],
  ];
  await add(CONNECTIONS, overlays, [...between(1.25), ["virtual IP", { ...cni, address: VIP }, 1]]);
  for (const load of [FLOWS, ONE_WAY_DATAGRAMS]) await add(load, overlays, between(1.25));
  for (const load of [REQUESTS, STREAM]) await add(load, overlays, between(1.25).slice(0, 2));
  await add(CONNECTIONS, locals, [["Docker", local, 0.98]], " within a node");
  const hosts: Row[] = [
    ["CNI", betweenHosts(cniLab), 0.9],
    ["Docker", betweenHosts(dockerLab), 0.9],
  ];
  await add(CONNECTIONS, [betweenHosts(swarm), betweenHosts(control)], hosts, " between hosts");

  const filtered: Row[] = [
    ["CNI", cni, 0.9],
    ["Docker", docker, 0.8],
  ];
  const ours = [cniLab, dockerLab];
  for (const host of ours.flatMap((lab) => lab.kernels)) await runIn(host, `nft '${FIREWALL}'`);
  for (const lab of ours) await waitForShortcut(lab, { state: "suspended" });
  await add(CONNECTIONS, overlays, filtered, " with a firewall");
  for (const host of ours.flatMap((lab) => lab.kernels)) await runIn(host, "nft delete table inet user");
  for (const lab of ours) await enforcePolicies(lab, [POLICY]);
  await add(CONNECTIONS, overlays, filtered, " with a policy");
  return results;
}

function compare(runs: number, load: Load, [baseline, control]: Baselines, rows: readonly Row[], suffix: string) {
  return runOnOneCore(async (): Promise<Measurement[]> => {
    await using open = new AsyncDisposableStack();
    const sides: (() => number)[] = [];
    for (const path of [baseline, control, ...rows.map(([, each]) => each)]) {
      const { step, close } = await load.start(path, path.address === VIP ? 1 : 0);
      open.defer(close);
      sides.push(() => measureWorkRate(SLICE_SECONDS, step));
    }
    const [ofBaseline = [], ofControl = [], ...ofRows] = await measureAlternately(runs, sides);
    const toRow = (label: string, samples: readonly number[]) => ({
      name: `${load.name}${suffix}: ${label}`,
      unit: load.unit,
      reference: "Docker's overlay",
      dcosNet: summarize(samples),
      baseline: summarize(ofBaseline),
    });
    return [
      ...rows.map(([label, , minRatio], index) => ({ ...toRow(label, ofRows[index] ?? []), budget: { minRatio } })),
      toRow("control", ofControl),
    ];
  });
}

async function start(lab: ClusterLab, ...options: string[]): Promise<void> {
  await lab.up("--nodes", "2", ...options);
  for (const node of lab.hosts) await lab.restart(node, SETTINGS);
  await lab.agree();
}

async function waitUntilShort(lab: ClusterLab, path: TunnelPath): Promise<TunnelPath> {
  await retry(() => RawFlow.open("tcp", { ...path, port: FIRST_PORT }, PROBE_MS).finish());
  (await openShortFlow(lab, "tcp", { ...path, port: FIRST_PORT })).finish();
  return path;
}

async function openCni(lab: ClusterLab): Promise<TunnelPath> {
  await start(lab);
  const path = await attachPair(lab, 1);
  const port = FIRST_PORT + 3;
  lab.setTasks(2, "bench", [
    { name: "server", addresses: [path.address], ports: [{ container: port, vips: [`${VIP}:${port}`] }] },
  ]);
  await retry(() => RawFlow.open("tcp", { ...path, address: VIP, port }, PROBE_MS).finish());
  return waitUntilShort(lab, path);
}

async function openDocker(lab: ClusterLab) {
  await start(lab, "--docker");
  await lab.run(1, "network create shop");
  const run = async (node: number, network: string) => {
    await retry(() => lab.onHost(node, "docker", "network", "inspect", network));
    return runDockerContainer(lab, node, "--network", network);
  };
  const connect = async (client: string, server: string) =>
    waitUntilShort(lab, describePath(lab, client, server, await readAddress(lab, server)));
  const client = await run(1, "dcos");
  return {
    docker: await connect(client, await run(2, "dcos")),
    closed: await connect(await run(1, "shop"), await run(2, "shop")),
    local: await connect(client, await run(1, "dcos")),
  };
}

/** Returns the path from the client of Docker's overlay to another container on its host. */
async function addNeighbor(lab: ClusterLab, { netns: [client] }: TunnelPath): Promise<TunnelPath> {
  const server = await runDockerContainer(lab, 1, "--network", "baseline");
  return describePath(lab, client, server, await readAddress(lab, server));
}

async function readAddress(lab: ClusterLab, netns: string): Promise<string> {
  return JSON.parse(await runIn(lab.kernelAt(netns), "ip -j -4 address show dev eth0"))[0].addr_info[0].local;
}

function betweenHosts(lab: ClusterLab): TunnelPath {
  return { client: lab.host(1), server: lab.host(2), address: "10.77.0.2", cachingHosts: [], netns: ["", ""] };
}

import { join } from "node:path";
import { ClusterLab } from "../support/lab/cluster.ts";
import { runDockerContainer } from "../support/lab/docker.ts";
import { firewallsMissing, listFirewallSetup } from "../support/machine/firewalls.ts";
import { attachContainer, enforcePolicies } from "../support/policy/lab.ts";
import { RawFlow } from "../support/traffic/raw-flow.ts";
import { PROBE_MS, retry } from "../support/wait.ts";
import { runOnOneCore } from "./cpu-time.ts";
import { checkPrograms } from "./dns-compare.ts";
import type { Benchmark, Measurement } from "./measurement.ts";
import { type Comparison, comparePaths, type Row } from "./path-comparison.ts";
import { CONNECTIONS, type Load, MANY_FLOWS, ONE_WAY_DATAGRAMS, REQUESTS, STREAM } from "./tunnel-loads.ts";
import {
  admitWithin,
  attachPair,
  connectContainers,
  describePath,
  FIRST_PORT,
  openDockerOverlay,
  runOnNetwork,
  type TunnelPath,
  waitForEdge,
} from "./tunnel-paths.ts";

// Measures unencrypted networks that have policies or firewalls, by the method of tunnel.ts.

const VIP = "11.9.9.9";
const SHORT_LOADS = [CONNECTIONS, MANY_FLOWS, ONE_WAY_DATAGRAMS];

/** Compares containers whose traffic a policy admits with containers on Docker's overlay. */
export const FLOW_CACHE = defineBenchmark("flow-cache", async (open, add) => {
  const [cniLab, dockerLab, swarm, control] = [open(), open(), open(), open()];
  const overlays = [await openDockerOverlay(swarm), await openDockerOverlay(control)] as const;
  const locals = [await addNeighbor(swarm, overlays[0]), await addNeighbor(control, overlays[1])] as const;
  const [{ cni, vip, cniLocal }, { docker, closed, local }] = [await openCni(cniLab), await openDocker(dockerLab)];
  const compare = (load: Load, rows: readonly Row[], baselines = overlays, suffix = "") =>
    add(load, { reference: "Docker's overlay", baselines, rows, suffix });

  for (const load of SHORT_LOADS) {
    await compare(load, [
      ["CNI", cni, 1.6],
      ["Docker", docker, 1.35],
      ["closed network", closed, 1.35],
      ...(load === CONNECTIONS ? [["virtual IP", vip] as const] : []),
    ]);
  }
  for (const load of [REQUESTS, STREAM]) {
    await compare(load, [
      ["CNI", cni, 1.25],
      ["Docker", docker, 1.25],
      ["virtual IP", vip, 1.25],
    ]);
  }
  const withinNode: Row[] = [
    ["CNI", cniLocal, 1.15],
    ["Docker", local, 1.15],
  ];
  await compare(CONNECTIONS, withinNode, locals, " within a node");
  const hosts: Row[] = [
    ["CNI", betweenHosts(cniLab), 0.9],
    ["Docker", betweenHosts(dockerLab), 0.9],
  ];
  await compare(CONNECTIONS, hosts, [betweenHosts(swarm), betweenHosts(control)], " between hosts");
});

/** Compares hosts that have a policy for another network, or a stock firewall, with hosts that have neither. */
export const FLOW_CACHE_FIREWALLS = defineBenchmark("flow-cache-firewalls", async (open, add) => {
  const [lab, policyLab] = [open(), open()];
  await lab.up("--nodes", "8");
  for (const node of [5, 6]) await enableFirewall(lab, node, UFW);
  for (const node of [7, 8]) await enableFirewall(lab, node, FIREWALLD);
  await policyLab.up("--nodes", "2", "--overlay", "dcos=9.0.0.0/8", "--overlay", "other=10.91.0.0/16");
  for (const node of [1, 2]) await attachContainer(policyLab, node, [], { overlay: "other" });
  await enforcePolicies(policyLab, [admitWithin("other")]);
  const connect = async (each: ClusterLab, node: number) =>
    waitForEdge(each, await attachPair(each, node), [node, node + 1]);
  const baselines = [await connect(lab, 1), await connect(lab, 3)] as const;
  const rows: Row[] = [
    ["unrelated policy", await connect(policyLab, 1), 0.95],
    ["ufw", await connect(lab, 5), 0.95],
    ["firewalld", await connect(lab, 7), 0.95],
  ];
  for (const load of SHORT_LOADS) await add(load, { reference: "no policy or firewall", baselines, rows });
});

function defineBenchmark(
  name: string,
  measure: (open: () => ClusterLab, add: (load: Load, comparison: Comparison) => Promise<void>) => Promise<void>,
): Benchmark {
  return {
    name,
    runs: 60,
    whyNot: () =>
      process.getuid?.() === 0 ? (checkPrograms("dockerd", "busybox") ?? firewallsMissing()) : "needs root",
    async run(runs) {
      await using labs = new AsyncDisposableStack();
      const results: Measurement[] = [];
      await measure(
        () => labs.adopt(new ClusterLab(), (lab) => lab.close()),
        async (load, comparison) =>
          void results.push(...(await runOnOneCore(() => comparePaths(runs, load, comparison)))),
      );
      return results;
    },
  };
}

async function openCni(lab: ClusterLab) {
  await lab.up("--nodes", "2");
  const path = await attachPair(lab, 1);
  const vip = { ...path, address: VIP, slot: 1, cachingHosts: lab.kernels };
  const ports = [FIRST_PORT + 1, FIRST_PORT + 3].map((port) => ({ container: port, vips: [`${VIP}:${port}`] }));
  lab.setTasks(2, "bench", [{ name: "server", addresses: [path.address], ports }]);
  await enforcePolicies(lab, [admitWithin("dcos")]);
  await retry(() => RawFlow.open("tcp", { ...vip, port: FIRST_PORT + 1 }, PROBE_MS).finish());
  const local = await connectContainers(lab, path.netns[0], (await attachContainer(lab, 1)).netns);
  return { cni: await waitForEdge(lab, path), vip, cniLocal: await waitForEdge(lab, local) };
}

async function openDocker(lab: ClusterLab) {
  await lab.up("--nodes", "2", "--docker");
  await lab.run(1, "network create shop");
  await enforcePolicies(lab, ["dcos", "shop"].map(admitWithin));
  const run = (node: number, network: string) => runOnNetwork(lab, node, network);
  const connect = async (client: string, server: string) =>
    waitForEdge(lab, await connectContainers(lab, client, server));
  const client = await run(1, "dcos");
  return {
    docker: await connect(client, await run(2, "dcos")),
    closed: await connect(await run(1, "shop"), await run(2, "shop")),
    local: await connect(client, await run(1, "dcos")),
  };
}

/** Returns the path from the client of Docker's overlay to another container on its host. */
async function addNeighbor(lab: ClusterLab, { netns: [client] }: TunnelPath): Promise<TunnelPath> {
  return connectContainers(lab, client, await runDockerContainer(lab, 1, "--network", "baseline"));
}

function betweenHosts(lab: ClusterLab): TunnelPath {
  return describePath(lab, lab.path(1, "netns"), lab.path(2, "netns"), "10.77.0.2");
}

const UFW = `sed -i 's/^IPT_SYSCTL=.*//' /etc/default/ufw
ufw --force enable
ufw allow from 10.77.0.0/24
for link in m-dcos vtep1024; do ufw route allow in on $link; done`;

const FIREWALLD = `firewalld --nofork --nopid &
for _ in $(seq 120); do firewall-cmd --state && break; sleep 1; done
firewall-cmd --zone=trusted --add-interface=m-dcos --add-interface=vtep1024
firewall-cmd --zone=trusted --add-source=10.77.0.0/24`;

/** The firewall's programs end with their private namespaces, and its rules stay. */
async function enableFirewall(lab: ClusterLab, node: number, commands: string): Promise<void> {
  const layer = join("/run", "layers", "etc");
  const script = `mount -t tmpfs none /run; mount -t tmpfs none /var/log; mkdir -p ${layer}/upper ${layer}/work
    mount -t overlay -o lowerdir=/etc,upperdir=${layer}/upper,workdir=${layer}/work overlay /etc
    "$@"; ${commands}`;
  const unshare = ["unshare", "--mount", "--pid", "--fork", "--mount-proc"];
  await lab.onHost(node, ...unshare, "bash", "-ec", script, "-", ...listFirewallSetup());
}

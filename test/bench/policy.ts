import { FactView } from "../../facts/view.ts";
import { ADDRESS_BINDING, buildBindingEntry } from "../../firewall/address-binding.ts";
import { buildAddCommands } from "../../firewall/commands.ts";
import { systemCall, trySystemCall } from "../../kernel/system/ffi.ts";
import { openNftablesDataplane } from "../../l4lb/dataplanes/nftables.ts";
import { formatPrefix, hostPrefix, ipBytes, parseIp, parsePrefix } from "../../lib/address.ts";
import { systemClock } from "../../lib/clock.ts";
import { buildTunnelFilter, TUNNEL_TABLE } from "../../overlay/guard/tunnel-filter.ts";
import { parsePolicy } from "../../policy/document.ts";
import type { Policy, Subject } from "../../policy/model.ts";
import { SubjectIndex } from "../../policy/subject-index.ts";
import { POLICY_TABLE } from "../../policy/table/objects.ts";
import { overlaysFact, sampleTask, taskFact } from "../support/cluster/facts.ts";
import type { NamespaceLab } from "../support/kernel/namespace-lab.ts";
import { setBridgedFirewall } from "../support/l4lb/vip-network.ts";
import { getCluster } from "../support/overlay/closed-network.ts";
import type { Container } from "../support/overlay/network.ts";
import { ensureTenant, getNode, waitForContainers } from "../support/overlay/tenant-network.ts";
import {
  applyPolicies,
  changeTopology,
  enforceDocuments,
  getNodeId,
  openPolicyNetwork,
  restartPolicyTable,
} from "../support/policy/network.ts";
import { type Benchmark, type Measurement, median, summarize } from "./measurement.ts";
import { measureAlternately } from "./paired.ts";
import { measureThroughput, type Start } from "./stream.ts";

const TASKS = Number(process.env["POLICY_TASKS"] ?? 10_000);
const TASKS_PER_SERVICE = 10;
/** Each service has one policy. */
const SERVICES = TASKS / TASKS_PER_SERVICE;
const TASKS_PER_NODE = 100;
const PORT = 5432;
/** Every task has this label. */
const LABELS = { stage: "production" };
/** Short runs let the sides alternate faster than the speed of a shared machine changes. */
const CONNECTS_PER_RUN = 25;
const THROUGHPUT_RUNS = 3;
const [SOL_SOCKET, SO_LINGER] = [1, 13];
/** Closes with a reset. Otherwise each connection keeps its port for a minute, which slows down later connects. */
const NO_LINGER = new Uint8Array(Int32Array.of(1, 0).buffer);
const CHANGE_BUDGET = { max: 100 };

/** Measures how fast a change reaches the kernel of one node, and what the rules cost per connection and per byte. */
export const POLICY: Benchmark = {
  name: "policy",
  runs: 200,
  whyNot: () => (process.getuid?.() !== 0 ? "needs root" : Bun.which("iperf3") === null ? "needs iperf3" : undefined),
  async run(runs) {
    const networks = {
      enforcing: openPolicyNetwork(),
      empty: openPolicyNetwork(),
      plain: openPolicyNetwork(),
      bridgeFiltering: openPolicyNetwork(),
    };
    const cluster = new LargeCluster(networks.enforcing);
    try {
      for (const network of Object.values(networks)) addDefaultTables(network);
      await cluster.index.loaded;
      await cluster.apply([1, 2]);
      await enforceDocuments(networks.empty, [], []);
      for (const number of [1, 2]) {
        getNode(networks.empty, number).kernel.nftables.run([`flush table inet ${POLICY_TABLE}`]);
        setBridgedFirewall(getNode(networks.bridgeFiltering, number).kernel, true);
      }
      for (const network of [networks.enforcing, networks.empty]) bindAddresses(network);
      const traffic = await measureTraffic(networks, runs);
      return [...(await measureChanges(cluster, Math.ceil(runs / 10))), ...traffic];
    } finally {
      cluster.index.stop();
      for (const network of Object.values(networks)) network.close();
    }
  },
};

/** `empty` has the hooks, bridge netfilter and the address binding that policies require, but no policy rules. */
type Networks = Readonly<Record<"enforcing" | "empty" | "plain" | "bridgeFiltering", NamespaceLab>>;

/** The rule that allows the measured connections is the last one in both directions. */
function buildPolicy(service: number, port = 9000): Policy {
  const peer = (offset: number) => ({ name: `s${(service + offset + SERVICES) % SERVICES}` });
  const main = [`tcp/${PORT}`];
  return parsePolicy({
    name: `s${service}`,
    tasks: peer(0),
    ingress: [
      { from: ["nodes"], ports: ["tcp/metrics"] },
      { from: [peer(-port), peer(-7)], ports: [`tcp/${port}`] },
      { from: [peer(-1)], ports: main },
    ],
    egress: [
      { to: [{ addresses: "192.0.2.0/24" }], ports: ["tcp/443"] },
      { to: [peer(7)], ports: [`tcp/${port}`] },
      { to: [peer(1)], ports: main },
    ],
  });
}

/** The client on node 1, and its servers on the same bridge and on node 2. */
function listContainers(network: NamespaceLab): [Container, Container, Container] {
  return [
    ensureTenant(network, 1, "open", 1),
    ensureTenant(network, 1, "open", 2),
    ensureTenant(network, 2, "open", 1),
  ];
}

/** Adds the tables that an agent with the default settings creates with and without a policy. */
export function addDefaultTables(network: NamespaceLab): void {
  const { port, vni, nodes } = getCluster(network);
  const filter = buildTunnelFilter({
    port,
    vni,
    isStrict: true,
    sources: nodes.map(({ address }) => hostPrefix(address)),
  });
  for (const number of [1, 2]) {
    const { kernel } = getNode(network, number);
    kernel.nftables.run([`add table inet ${TUNNEL_TABLE}`, ...filter]);
    const plane = openNftablesDataplane(kernel, systemClock);
    plane.prepare();
    plane.close();
  }
}

/** Binds the containers to their bridge ports, as the agent does under an enforced policy. */
function bindAddresses(network: NamespaceLab): void {
  for (const [at, container] of listContainers(network).entries()) {
    const { kernel } = getNode(network, at === 2 ? 2 : 1);
    const port = kernel.links().find(({ name }) => name.startsWith(`p-${at === 1 ? 2 : 1}-`))?.name;
    const mac = container.kernel.links().find(({ name }) => name === "eth0")?.mac;
    if (port === undefined || mac === undefined) throw new Error("a container has no bridge port");
    const owner = { network: "open", containerId: `c${at}`, ifname: "eth0" };
    const entry = buildBindingEntry(owner, port, mac, container.addresses.map(parseIp));
    kernel.nftables.run(buildAddCommands(entry, kernel.nftables.chains("bridge", ADDRESS_BINDING.name)));
  }
}

/** Two real nodes that run 100 tasks each, in a dual-stack cluster whose other nodes exist only as facts. */
class LargeCluster {
  readonly index: SubjectIndex;
  policies = Array.from({ length: SERVICES }, (_, service) => buildPolicy(service));
  readonly #view: FactView;
  #workloads: readonly Subject[] | undefined;
  #version = 0;

  constructor(readonly network: NamespaceLab) {
    this.#view = new FactView(getNodeId(network, 1));
    const tasks = Array.from({ length: TASKS }, (_, number) => this.#buildFact(number, number % SERVICES));
    const real = listContainers(network).map(({ addresses }, at) =>
      this.#buildFact(at === 2 ? TASKS_PER_NODE : at, Math.min(at, 1), addresses),
    );
    for (const facts of [tasks, real]) this.#view.apply(facts.map((fact) => ({ type: "put", fact })));
    const ranges = getCluster(network).overlays.map(
      ({ name, v4, v6 }) => [name, [v4, v6].flatMap((range) => (range ? formatPrefix(range.subnet) : []))] as const,
    );
    this.#view.apply([{ type: "put", fact: overlaysFact(getNodeId(network, 1), Object.fromEntries(ranges)) }]);
    this.index = new SubjectIndex({ view: this.#view, clock: systemClock });
  }

  setService(task: number, service: number): void {
    this.#view.apply([{ type: "put", fact: this.#buildFact(task, service % SERVICES) }]);
    this.#workloads = undefined;
  }

  async apply(nodes: number[]): Promise<void> {
    this.#workloads ??= [...this.index.all()];
    const [applied] = await applyPolicies(this.network, this.policies, this.#workloads, nodes);
    if (applied?.change.elements.length === 0) throw new Error("the change did not affect the table");
  }

  #buildFact(number: number, service: number, real?: readonly string[]) {
    const [node, host] = [Math.floor(number / TASKS_PER_NODE), 10 + (number % TASKS_PER_NODE)];
    const addresses = real ?? [`10.64.${node}.${host}`, `fd01:1::${node.toString(16)}:0:1:${host}`];
    const task = sampleTask({
      id: `t${number}`,
      name: `s${service}`,
      identity: { labels: LABELS },
      addresses: addresses.map((address) => ({ address })),
      ports: [{ protocol: "tcp", container: 9100, name: "metrics", vips: [] }],
    });
    return taskFact(node < 2 ? getNodeId(this.network, node + 1) : `node-${node}`, task, ++this.#version);
  }
}

async function measureChanges(cluster: LargeCluster, runs: number): Promise<Measurement[]> {
  const measure = async (name: string, count: number, change: (run: number) => void): Promise<Measurement> => {
    const times: number[] = [];
    for (let run = 1; run <= count; run++) {
      const start = performance.now();
      change(run);
      await cluster.apply([1]);
      times.push(performance.now() - start);
    }
    return { name, dcosNet: summarize(times) };
  };
  const editPolicy = (run: number) => {
    cluster.policies = cluster.policies.with(5, buildPolicy(5, 9000 + run));
  };
  const setGlobalPolicy = (document?: object) => {
    const added = document ? [parsePolicy({ name: "z", tasks: {}, ...document })] : [];
    cluster.policies = [...cluster.policies.slice(0, SERVICES), ...added];
  };
  const admit = (peer: unknown, run: number) => ({ ingress: [{ from: [peer], ports: [`tcp/${100 + run}`] }] });
  const toggle = (document: object) => (run: number) => setGlobalPolicy(run % 2 === 1 ? document : undefined);
  const block = { addresses: "198.18.0.0/15" };
  const addNode = (run: number) =>
    changeTopology(cluster.network, 1, ({ nodes }) => ({
      nodes: new Map(nodes).set(`new-${run}`, { own: [parseIp(`10.1.${run >> 8}.${run & 255}`)], gateways: [] }),
    }));
  const addOverlay = (run: number) => {
    const added = { name: `new${run}`, bridges: [`m-new${run}`], ranges: [parsePrefix(`10.${100 + run}.0.0/16`)] };
    changeTopology(cluster.network, 1, ({ site }) => ({ site: { ...site, networks: [...site.networks, added] } }));
  };
  const few = Math.min(runs, 10);
  const changes = [
    await measure("Remote task change", runs, (run) => cluster.setService(TASKS - 1, run)),
    await measure("Local task change", runs, (run) => cluster.setService(50, 50 + 11 * run)),
    await measure("Node added", runs, addNode),
    await measure("Overlay added", few, addOverlay),
    await measure("Policy edited", runs, editPolicy),
    await measure("Policy for all tasks created or removed, admits nodes", few, toggle(admit("nodes", 0))),
    await measure("Policy for all tasks created or removed, admits addresses", few, toggle(admit(block, 0))),
    await measure(
      "Policy for all tasks created or removed, all tasks as peers in both directions",
      few,
      toggle({ ingress: [{ from: [{}] }], egress: [{ to: [{}] }] }),
    ),
    await measure("Policy for all tasks edited, admits addresses", runs, (run) => setGlobalPolicy(admit(block, run))),
    await measure("New selector that matches all tasks", few, (run) =>
      setGlobalPolicy(admit({ name: { not: [`absent${run}`] } }, run)),
    ),
    await measure("Policy for a label of all tasks edited, admits addresses", few, (run) =>
      setGlobalPolicy({ tasks: { labels: LABELS }, ...admit(block, run) }),
    ),
  ];
  setGlobalPolicy();
  return [
    ...changes.map((each) => ({ ...each, budget: CHANGE_BUDGET })),
    await measure("Whole table after a restart", Math.min(runs, 3), () => restartPolicyTable(cluster.network, 1)),
  ];
}

async function measureTraffic(networks: Networks, runs: number): Promise<Measurement[]> {
  const { enforcing, empty, plain, bridgeFiltering } = networks;
  for (const network of Object.values(networks)) await waitForContainers(network, listContainers(network).slice(0, 2));
  const paths = [
    { serverAt: 2, baselines: new Map([[plain, "between nodes"]]) },
    {
      serverAt: 1,
      baselines: new Map([
        [plain, "on one bridge"],
        [bridgeFiltering, "on one bridge vs. br_netfilter"],
      ]),
    },
  ] as const;
  const measurements: Measurement[] = [];
  for (const { serverAt, baselines } of paths) {
    const sample = async (count: number, sides: readonly NamespaceLab[], measure: typeof measureConnects) => {
      const takers = sides.map(listContainers).map((ends) => () => measure(ends[0], ends[serverAt]));
      const values = await measureAlternately(count, takers);
      return (network: NamespaceLab) => summarize(values[sides.indexOf(network)] ?? []);
    };
    const sides = [enforcing, ...baselines.keys()];
    const connects = await sample(runs, [...sides, empty], measureConnects);
    const streams = await sample(Math.min(runs, THROUGHPUT_RUNS), sides, measureStream);
    for (const [network, path] of baselines) {
      const reference = network === plain ? "no policy" : "no policy, bridge netfilter enabled";
      const connect = { unit: "µs", reference, baseline: connects(network) };
      const stream = { unit: "Gbit/s", reference, baseline: streams(network) };
      measurements.push(
        { name: `Connect ${path}`, ...connect, dcosNet: connects(enforcing), budget: { ratio: 1.1 } },
        { name: `Connect ${path}, no rules`, ...connect, dcosNet: connects(empty) },
        { name: `Throughput ${path}`, ...stream, dcosNet: streams(enforcing) },
      );
    }
  }
  return measurements;
}

/** Returns the median duration of connect(2), in which the kernel passes the whole handshake through both nodes. */
export async function measureConnects(
  client: Container,
  { kernel, addresses: [address = ""] }: Container,
): Promise<number> {
  const listener = kernel.enter(() => Bun.listen({ hostname: address, port: PORT, socket: { data() {} } }));
  const target = Uint8Array.of(2, 0, PORT >> 8, PORT & 255, ...ipBytes(parseIp(address)), ...new Uint8Array(8));
  const open = () => {
    const socket = systemCall("open a socket", "socket", 2, 1, 0);
    systemCall("set SO_LINGER", "setsockopt", socket, SOL_SOCKET, SO_LINGER, NO_LINGER, NO_LINGER.length);
    return socket;
  };
  const sockets = client.kernel.enter(() => Array.from({ length: CONNECTS_PER_RUN }, open));
  try {
    const times = sockets.map((socket) => {
      const start = performance.now();
      systemCall("connect", "connect", socket, target, target.length);
      return (performance.now() - start) * 1000;
    });
    return median(times);
  } finally {
    for (const socket of sockets) trySystemCall("close", socket);
    await Bun.sleep(2);
    listener.stop(true);
  }
}

export function measureStream(client: Container, server: Container, bytes?: number): Promise<number> {
  const startIn =
    ({ kernel }: Container): Start =>
    (command) =>
      kernel.enter(() => Bun.spawn([...command], { stdio: ["ignore", "pipe", "inherit"] }));
  const end = { address: server.addresses[0] ?? "", port: PORT };
  return measureThroughput({ serve: startIn(server), send: startIn(client), listens: end, to: end }, bytes);
}

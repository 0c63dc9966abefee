import { FactView } from "../../facts/view.ts";
import { systemCall, trySystemCall } from "../../kernel/ffi.ts";
import { ipBytes, parseIp } from "../../lib/address.ts";
import { systemClock } from "../../lib/clock.ts";
import { parsePolicy } from "../../policy/document.ts";
import type { Policy, Workload } from "../../policy/model.ts";
import { WorkloadIndex } from "../../policy/workloads.ts";
import { sampleTask, taskFact } from "../support/facts.ts";
import type { Container } from "../support/overlay-network.ts";
import { PolicyNetwork } from "../support/policy-network.ts";
import { setBridgedFirewall } from "../support/vip-network.ts";
import { type Benchmark, type Measurement, median, summarize } from "./measurement.ts";
import { measureAlternately } from "./paired.ts";
import { formatNumber } from "./report.ts";
import { measureThroughput, type Start } from "./stream.ts";

const TASKS = Number(process.env["POLICY_TASKS"] ?? 10_000);
const TASKS_PER_SERVICE = 10;
/** Each service has one policy. */
const SERVICES = TASKS / TASKS_PER_SERVICE;
const TASKS_PER_NODE = 100;
const PORT = 5432;
const CONNECTS_PER_RUN = 100;
const THROUGHPUT_RUNS = 5;
const CHANGE_BUDGET = { max: 100 };
const SIZE = `${formatNumber(TASKS)} tasks, ${formatNumber(SERVICES)} policies`;

/** Measures how fast a change reaches the kernel of one node, and what the rules cost per connection and per byte. */
export const POLICY: Benchmark = {
  name: "policy",
  runs: 40,
  whyNot: () => (process.getuid?.() !== 0 ? "needs root" : Bun.which("iperf3") === null ? "needs iperf3" : undefined),
  async run(runs) {
    const networks = [new PolicyNetwork(), new PolicyNetwork(), new PolicyNetwork()] as const;
    const [enforcing, , bridgeFiltering] = networks;
    const cluster = new LargeCluster(enforcing);
    try {
      for (const number of [1, 2]) setBridgedFirewall(bridgeFiltering.node(number).kernel, true);
      const changes = await measureChanges(cluster, runs);
      return [...changes, ...(await measureTraffic(networks, runs))];
    } finally {
      cluster.index.stop();
      for (const network of networks) network.close();
    }
  },
};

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
function listContainers(network: PolicyNetwork): [Container, Container, Container] {
  return [network.container(1, "open", 1), network.container(1, "open", 2), network.container(2, "open", 1)];
}

/** Two real nodes that run 100 tasks each, in a dual-stack cluster whose other nodes exist only as facts. */
class LargeCluster {
  readonly index: WorkloadIndex;
  policies = Array.from({ length: SERVICES }, (_, service) => buildPolicy(service));
  readonly #view = new FactView();
  #workloads: readonly Workload[] | undefined;
  #version = 0;

  constructor(readonly network: PolicyNetwork) {
    const tasks = Array.from({ length: TASKS }, (_, number) => this.#buildFact(number, number % SERVICES));
    const real = listContainers(network).map(({ addresses }, at) =>
      this.#buildFact(at === 2 ? TASKS_PER_NODE : at, Math.min(at, 1), addresses),
    );
    for (const facts of [tasks, real]) this.#view.apply(facts.map((fact) => ({ type: "put", fact })));
    const overlays = network.cluster.overlays.flatMap(({ name, v4, v6 }) =>
      [v4, v6].flatMap((range) => (range ? { name, prefix: range.subnet } : [])),
    );
    this.index = new WorkloadIndex({ self: network.nodeId(1), view: this.#view, clock: systemClock, overlays });
  }

  setService(task: number, service: number): void {
    this.#view.apply([{ type: "put", fact: this.#buildFact(task, service % SERVICES) }]);
    this.#workloads = undefined;
  }

  async apply(nodes: number[]): Promise<void> {
    this.#workloads ??= [...this.index.all()];
    const [applied] = await this.network.apply(this.policies, this.#workloads, nodes);
    if (applied?.change.elements.length === 0) throw new Error("the change did not affect the table");
  }

  #buildFact(number: number, service: number, real?: readonly string[]) {
    const [node, host] = [Math.floor(number / TASKS_PER_NODE), 10 + (number % TASKS_PER_NODE)];
    const addresses = real ?? [`10.64.${node}.${host}`, `fd01:1::${node.toString(16)}:0:1:${host}`];
    const task = sampleTask({
      id: `t${number}`,
      name: `s${service}`,
      addresses: addresses.map((address) => ({ address })),
      ports: [{ protocol: "tcp", container: 9100, name: "metrics", vips: [] }],
    });
    return taskFact(node < 2 ? this.network.nodeId(node + 1) : `node-${node}`, task, ++this.#version);
  }
}

async function measureChanges(cluster: LargeCluster, runs: number): Promise<Measurement[]> {
  await cluster.index.loaded;
  await cluster.apply([1, 2]);
  const measure = async (name: string, count: number, change: (run: number) => void): Promise<Measurement> => {
    const times: number[] = [];
    for (let run = 1; run <= count; run++) {
      const start = performance.now();
      change(run);
      await cluster.apply([1]);
      times.push(performance.now() - start);
    }
    return { name: `${name}, ${SIZE}`, dcosNet: summarize(times) };
  };
  const editPolicy = (run: number) => {
    cluster.policies = cluster.policies.with(5, buildPolicy(5, 9000 + run));
  };
  const editGlobalPolicy = (run: number) => {
    const ingress = [{ from: ["nodes"], ports: [`tcp/${run}`] }];
    cluster.policies = [...cluster.policies.slice(0, SERVICES), parsePolicy({ name: "z", tasks: {}, ingress })];
  };
  const changes = [
    await measure("remote task change", runs, (run) => cluster.setService(TASKS - 1, run)),
    await measure("local task change", runs, (run) => cluster.setService(50, 50 + 11 * run)),
    await measure("policy change", runs, editPolicy),
    await measure("change of a policy for all tasks", runs, editGlobalPolicy),
  ];
  return [
    ...changes.map((each) => ({ ...each, budget: CHANGE_BUDGET })),
    await measure("first table", Math.min(runs, 5), () => cluster.network.restart(1)),
  ] as Measurement[];
}

async function measureTraffic(networks: readonly PolicyNetwork[], runs: number): Promise<Measurement[]> {
  const measurements: Measurement[] = [];
  for (const network of networks) await network.waitFor(listContainers(network).slice(0, 2));
  const paths = [
    ["between nodes", 2, 1, "no policy"],
    ["on one bridge", 1, 1, "no policy"],
    ["on one bridge with br_netfilter", 1, 2, "no policy, bridge netfilter enabled"],
  ] as const;
  for (const [path, serverAt, baselineAt, reference] of paths) {
    const pairs = [networks[0], networks[baselineAt]].flatMap((network) => {
      const containers = network && listContainers(network);
      return containers ? [[containers[0], containers[serverAt]] as const] : [];
    });
    const compare = async (count: number, measure: (client: Container, server: Container) => Promise<number>) => {
      const sides = pairs.map((pair) => () => measure(...pair));
      const [dcosNet = [], baseline = []] = await measureAlternately(count, sides);
      return { reference, dcosNet: summarize(dcosNet), baseline: summarize(baseline) };
    };
    measurements.push(
      { name: `connect ${path}`, unit: "µs", ...(await compare(runs, measureConnects)), budget: { ratio: 1.1 } },
      {
        name: `throughput ${path}`,
        unit: "Gbit/s",
        ...(await compare(Math.min(runs, THROUGHPUT_RUNS), measureStream)),
      },
    );
  }
  return measurements;
}

/** Returns the median duration of connect(2), in which the kernel passes the whole handshake through both nodes. */
async function measureConnects(client: Container, { kernel, addresses: [address = ""] }: Container): Promise<number> {
  const listener = kernel.enter(() => Bun.listen({ hostname: address, port: PORT, socket: { data() {} } }));
  const target = Uint8Array.of(2, 0, PORT >> 8, PORT & 255, ...ipBytes(parseIp(address)), ...new Uint8Array(8));
  const open = () => systemCall("open a socket", "socket", 2, 1, 0);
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
    await Bun.sleep(5);
    listener.stop(true);
  }
}

function measureStream(client: Container, server: Container): Promise<number> {
  const startIn =
    ({ kernel }: Container): Start =>
    (command) =>
      kernel.enter(() => Bun.spawn([...command], { stdio: ["ignore", "pipe", "inherit"] }));
  const end = { address: server.addresses[0] ?? "", port: PORT };
  return measureThroughput({ serve: startIn(server), send: startIn(client), listens: end, to: end });
}

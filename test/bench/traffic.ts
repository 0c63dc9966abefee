import { existsSync } from "node:fs";
import { join, resolve } from "node:path";
import { systemCall, trySystemCall } from "../../kernel/ffi.ts";
import { ipBytes, parseIp } from "../../lib/address.ts";
import { buildContents, buildDeclarations, EDGE_SETS, TRAFFIC_TABLE } from "../../traffic/table.ts";
import type { Container } from "../support/overlay-network.ts";
import { PolicyNetwork } from "../support/policy-network.ts";
import { Host, measureMs } from "./host.ts";
import { type Benchmark, type Measurement, median, summarize } from "./measurement.ts";
import { paired } from "./paired.ts";
import { addDefaultTables, measureConnects } from "./policy.ts";
import { formatNumber } from "./report.ts";
import type { Reply, Request, Spec } from "./vip-event-host.ts";

const EXECUTABLE = resolve(import.meta.dir, "../../dist/dcos-net");
/** The numbers of virtual IPs with which to scrape. */
const SCRAPE_VIPS = (process.env["TRAFFIC_VIPS"] ?? "10,10000").split(",").filter(Boolean).map(Number);
const FLOWS = 73_000;
const NODES = [1, 2];
const PORT = 5001;
const [AF_INET, SOCK_STREAM, SOCK_DGRAM, MSG_DONTWAIT] = [2, 1, 2, 0x40];
const BATCHES_PER_SLICE = 9;

/**
 * Measures the cost of the traffic counters between containers on two nodes, and the duration of a scrape. The kernel
 * carries each packet through both nodes within the sender's system call, and no call waits. The median of many short
 * batches is therefore CPU time, even on a busy machine.
 */
export const TRAFFIC: Benchmark = {
  name: "traffic",
  runs: 200,
  whyNot: () => {
    if (process.getuid?.() !== 0) return "needs root";
    return existsSync(EXECUTABLE) ? undefined : "dist/dcos-net is missing; run make build";
  },
  async run(runs) {
    const measurements = await measureCounting(runs);
    for (const vips of SCRAPE_VIPS) measurements.push(await measureScrapes(vips, Math.min(runs, 20)));
    return measurements;
  },
};

async function measureCounting(runs: number): Promise<Measurement[]> {
  const network = new PolicyNetwork();
  const closers: (() => void)[] = [];
  try {
    addDefaultTables(network);
    for (const number of NODES) addTrafficTable(network, number);
    const [client, server] = [network.container(1, "open", 1), network.container(2, "open", 1)];
    await network.waitFor([client, server]);
    const workloads = [
      { name: "TCP, 64 KiB writes", unit: "Gbit/CPU-s", measure: openStream(client, server, 65_536, closers) },
      { name: "TCP, 1,300-byte writes", unit: "Gbit/CPU-s", measure: openStream(client, server, 1300, closers) },
      { name: "UDP, 64 bytes, one way", unit: "packets/CPU-s", measure: openDatagrams(client, server, closers) },
      { name: "TCP handshakes", unit: "1/CPU-s", measure: async () => 1e6 / (await measureConnects(client, server)) },
    ];
    // The same namespaces and connections serve both sides. A dormant table has no hooks.
    const slice = (flags: string) => async () => {
      for (const number of NODES) network.node(number).kernel.nftables.run([`add table inet ${TRAFFIC_TABLE}${flags}`]);
      // The kernel finishes a change of hooks in the background.
      await Bun.sleep(30);
      const rates: number[] = [];
      for (const { measure } of workloads) rates.push(await measure());
      return rates;
    };
    const { dcosNet, baseline } = await paired(runs, slice(""), slice(" { flags dormant ; }"));
    const counters = network.node(1).kernel.nftables.rawElements("inet", TRAFFIC_TABLE, EDGE_SETS[4]) ?? [];
    if (counters.length < workloads.length) throw new Error("the table did not count the benchmark's traffic");
    return workloads.map(({ name, unit }, index) => {
      const sample = (slices: number[][]) => summarize(slices.map((rates) => rates[index] ?? Number.NaN));
      const compared = { name, unit, reference: "traffic_counters off" };
      return { ...compared, dcosNet: sample(dcosNet), baseline: sample(baseline), budget: { minRatio: 0.97 } };
    });
  } finally {
    for (const close of closers) close();
    network.close();
  }
}

function addTrafficTable(network: PolicyNetwork, number: number): void {
  const { port, nodes } = network.cluster;
  const { kernel } = network.node(number);
  const containers = [...(nodes[number - 1]?.subnets.values() ?? [])].flatMap(({ v4 }) => v4 ?? []);
  const host = kernel.addresses().flatMap(({ address, scope }) => (scope === "global" ? address.ip : []));
  const contents = buildContents({ containers, host, agentPorts: [port], vxlanPort: port });
  kernel.nftables.run([...buildDeclarations(), ...contents]);
}

function openSocket({ kernel }: Container, type: number, closers: (() => void)[]): number {
  const socket = kernel.enter(() => systemCall("open a socket", "socket", AF_INET, type, 0));
  closers.push(() => trySystemCall("close", socket));
  return socket;
}

function encodeAddress({ addresses: [address = ""] }: Container, port: number): Uint8Array {
  return Uint8Array.of(AF_INET, 0, port >> 8, port & 255, ...ipBytes(parseIp(address)), ...new Uint8Array(8));
}

/** Returns a function that measures Gbit per CPU-second. The receiver's copy is excluded, which overstates the cost. */
function openStream(client: Container, server: Container, bytes: number, closers: (() => void)[]) {
  const hostname = server.addresses[0] ?? "";
  let unread = 0;
  const data = (_: unknown, chunk: Uint8Array) => {
    unread -= chunk.length;
  };
  const listener = server.kernel.enter(() => Bun.listen({ hostname, port: 0, socket: { data } }));
  closers.push(() => listener.stop(true));
  const socket = openSocket(client, SOCK_STREAM, closers);
  const [IPPROTO_TCP, TCP_NODELAY] = [6, 1];
  systemCall("set TCP_NODELAY", "setsockopt", socket, IPPROTO_TCP, TCP_NODELAY, Uint8Array.of(1, 0, 0, 0), 4);
  systemCall("connect", "connect", socket, encodeAddress(server, listener.port), 16);
  const payload = new Uint8Array(bytes);
  const writes = bytes > 10_000 ? 2 : 32;
  const send = () => {
    for (let n = 0; n < writes; n++) unread += systemCall("send", "write", socket, payload, bytes);
  };
  return async (): Promise<number> => {
    const times: number[] = [];
    while (times.length < BATCHES_PER_SLICE) {
      times.push(measureMs(send));
      while (unread > 0) await new Promise(setImmediate);
    }
    return (8 * bytes * writes) / median(times) / 1e6;
  };
}

/** A flow without replies is the worst case, because conntrack never considers it established. */
function openDatagrams(client: Container, server: Container, closers: (() => void)[]) {
  const [sender, receiver] = [openSocket(client, SOCK_DGRAM, closers), openSocket(server, SOCK_DGRAM, closers)];
  const address = encodeAddress(server, PORT);
  systemCall("bind", "bind", receiver, address, address.length);
  systemCall("connect", "connect", sender, address, address.length);
  const payload = new Uint8Array(64);
  const packets = 128;
  const send = () => {
    for (let n = 0; n < packets; n++) {
      systemCall("send", "write", sender, payload, payload.length);
      trySystemCall("recvfrom", receiver, payload, payload.length, MSG_DONTWAIT, null);
    }
  };
  return async () => (1000 * packets) / median(Array.from({ length: BATCHES_PER_SLICE }, () => measureMs(send)));
}

async function measureScrapes(vips: number, count: number): Promise<Measurement> {
  const spec: Spec = { executable: EXECUTABLE, vips };
  const host = new Host<Request, Reply>(join(import.meta.dir, "vip-event-host.ts"), spec);
  try {
    const { scrapeTimes } = await host.send({ changes: 0, scrapes: { count, flows: FLOWS } });
    const name = `Scrape, ${formatNumber(FLOWS)} connections, ${formatNumber(vips)} VIPs`;
    return { name, dcosNet: summarize(scrapeTimes), budget: { max: 50 } };
  } finally {
    await host.close();
  }
}

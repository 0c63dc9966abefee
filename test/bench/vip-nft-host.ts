import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Kernel } from "../../kernel/kernel.ts";
import { openLinux } from "../../kernel/linux.ts";
import type { Dataplane } from "../../l4lb/dataplane.ts";
import { openNftablesDataplane } from "../../l4lb/dataplanes/nftables.ts";
import type { Service } from "../../l4lb/service.ts";
import { parseIp, parsePrefix } from "../../lib/address.ts";
import { systemClock } from "../../lib/clock.ts";
import { runOnOneCore } from "./cpu-time.ts";
import { measureMs, runTool, serve } from "./host.ts";
import { linesOf } from "./lines.ts";
import { openMemoryGroup } from "./memory-group.ts";
import { measureThroughput, type Start } from "./stream.ts";
import { planeWith, serviceNumber, servicesOf, settle } from "./vip-nft-plane.ts";

// The host process for vip-nft.ts (see host.ts). Three otherwise identical nodes each have a backend server: one has no
// firewall, one has 10,000 virtual IPs and one has a handwritten DNAT rule. A fourth node has ten virtual IPs.

export type NodeKind = "direct" | "dcosNet" | "rule";

export type Request =
  | { readonly do: "runClient"; readonly what: "connects" | "requests"; readonly nodeKind: NodeKind }
  /** An initial sync by dcos-net, by `nft -f` with the same table, or by `nft -f` with a minimal table. */
  | { readonly do: "sync"; readonly by: "dcosNet" | "same" | "minimal" }
  | { readonly do: "change"; readonly what: "weight" | "backend"; readonly services: "few" | "many" }
  | { readonly do: "stream"; readonly nodeKind: NodeKind }
  | { readonly do: "memory" | "kernel memory" | "close" };

export interface Reply {
  /** Milliseconds for `sync`, microseconds for one `runClient` or `change`, Gbit/s for `stream`, MB for both kinds of
   *  memory. */
  readonly value: number;
}

const MANY = 10_000;
const FEW = 10;
const CHANGES = 50;
const COUNT = { connects: 500, requests: 2000 } as const;
const VIP = "11.255.0.1";
const SERVER = { address: "10.88.0.2", port: 8080 } as const;
const STREAM_PORT = 5201;
const ECHO_PROGRAM = join(import.meta.dir, "vip-echo.ts");
const FILL = join(import.meta.dir, "vip-nft-fill.ts");

const ALL = servicesOf(MANY);

const machine = openLinux();
const directory = mkdtempSync(join(tmpdir(), "dcos-net-bench-"));
const cleanups: (() => void)[] = [() => rmSync(directory, { recursive: true, force: true })];

function namespace(name: string): Kernel {
  const path = `${directory}/${name}`;
  machine.createNetns(path);
  const netns = machine.openNetns(path);
  if (netns === undefined) throw new Error(`no namespace ${path}`);
  const kernel = machine.within(netns);
  kernel.apply([{ do: "link.set", dev: "lo", set: { up: true } }]);
  cleanups.push(() => {
    kernel.close();
    netns.close();
    machine.deleteNetns(path);
  });
  return kernel;
}

/** Creates a node with a backend server and a client that waits for commands. */
async function openNode(name: string) {
  const node = namespace(name);
  const behind = namespace(`${name}-server`);
  const netns = machine.openNetns(`${directory}/${name}-server`);
  if (netns === undefined) throw new Error("no namespace");
  node.apply([
    { do: "link.add", link: { kind: "veth", name: "eth0", up: true, peer: { name: "eth0", netns } } },
    { do: "address.add", address: { dev: "eth0", address: parsePrefix("10.88.0.1/24") } },
  ]);
  netns.close();
  behind.apply([
    { do: "link.set", dev: "eth0", set: { up: true } },
    { do: "address.add", address: { dev: "eth0", address: parsePrefix(`${SERVER.address}/24`) } },
  ]);
  const serverCommand = [process.execPath, ECHO_PROGRAM, "serve", SERVER.address, String(SERVER.port)];
  const server = behind.enter(() => Bun.spawn(serverCommand, { stdio: ["pipe", "pipe", "inherit"] }));
  const client = node.enter(() =>
    Bun.spawn([process.execPath, ECHO_PROGRAM, "client"], { stdio: ["pipe", "pipe", "inherit"] }),
  );
  cleanups.push(() => {
    server.kill();
    client.kill();
  });
  await linesOf(server.stdout).next();
  const answers = linesOf(client.stdout);
  const runClient = async (what: keyof typeof COUNT, address: string, port: number): Promise<number> => {
    client.stdin.write(`${what} ${address} ${port} ${COUNT[what]}\n`);
    await client.stdin.flush();
    return Number((await answers.next()).value);
  };
  const stream = (address: string): Promise<number> =>
    measureThroughput({
      serve: startIn(behind),
      send: startIn(node),
      listens: { address: SERVER.address, port: STREAM_PORT },
      to: { address, port: STREAM_PORT },
    });
  return { node, talk: runClient, stream };
}

function startIn(kernel: Kernel): Start {
  return (command) => kernel.enter(() => Bun.spawn([...command], { stdio: ["ignore", "pipe", "inherit"] }));
}

/** Returns a service for the virtual IP that the clients connect to. */
function targetService(port: number, backendPort: number): Service {
  const backends = [{ ip: parseIp(SERVER.address), port: backendPort, weight: 1 }];
  return { ...serviceNumber(0), ip: parseIp(VIP), port, backends };
}

// A connection takes far longer between two cores than on one. If the scheduler placed the clients and servers, a
// comparison would mostly measure their placement.
const nodes = await runOnOneCore(async () => ({
  direct: await openNode("direct"),
  dcosNet: await openNode("dcosNet"),
  rule: await openNode("rule"),
}));
/** Pairs of virtual IP port and backend port. */
const reached = [
  [80, SERVER.port],
  [STREAM_PORT, STREAM_PORT],
] as const;
const planes = {
  many: planeWith(nodes.dcosNet.node, [...ALL, ...reached.map(([from, to]) => targetService(from, to))]),
  few: planeWith(namespace("few"), ALL.slice(0, FEW)),
};

nodes.rule.node.nftables.run([
  "add table ip hand",
  "add chain ip hand output { type nat hook output priority -100 ; }",
  ...reached.map(
    ([from, to]) => `add rule ip hand output ip daddr ${VIP} tcp dport ${from} dnat to ${SERVER.address}:${to}`,
  ),
]);
nodes.rule.node.apply([{ do: "route.add", route: { dst: parsePrefix(`${VIP}/32`), dev: "eth0" } }]);

const vacant = namespace("empty");
const texts = writeRuleSets();

/** Writes two nft files: the full ruleset, and a minimal one without the set elements used only for counters. */
function writeRuleSets(): Readonly<Record<"same" | "minimal", string>> {
  const plane = planeWith(vacant, ALL);
  const same = vacant.nftables.table("inet", "dcos_l4lb") ?? "";
  plane.remove();
  const minimal = same.replaceAll(/(set (?:services|backends)4 \{[^{}]*?)elements = \{[^{}]*\}/g, "$1");
  const files = { same: `${directory}/same.nft`, minimal: `${directory}/least.nft` } as const;
  writeFileSync(files.same, same);
  writeFileSync(files.minimal, minimal);
  return files;
}

function sync(by: "dcosNet" | "same" | "minimal"): number {
  if (by !== "dcosNet") {
    const elapsed = vacant.enter(() => measureMs(() => runTool(["nft", "-f", texts[by]])));
    vacant.nftables.run(["delete table inet dcos_l4lb"]);
    return elapsed;
  }
  const plane = openNftablesDataplane(vacant, systemClock);
  plane.prepare();
  const elapsed = measureMs(() => settle(plane, ALL));
  plane.remove();
  return elapsed;
}

let turn = 0;

/** Returns the mean microseconds per update. The weight or backend count varies so that no update is a no-op. */
function change(what: "weight" | "backend", plane: Dataplane): number {
  const changed = (number: number): Service =>
    what === "weight" ? serviceNumber(number, (turn % 7) + 1) : serviceNumber(number, 1, 2 + (turn % 2));
  const elapsed = measureMs(() => {
    for (let time = 0; time < CHANGES; time++) {
      if (time % FEW === 0) turn++;
      const [error] = plane.apply([{ do: "put", service: changed(time % FEW), before: undefined }]);
      if (error !== undefined) throw error;
    }
  });
  return (elapsed * 1000) / CHANGES;
}

async function measured(request: Request): Promise<number> {
  switch (request.do) {
    case "runClient": {
      const through = request.nodeKind !== "direct";
      const { talk: runClient } = nodes[request.nodeKind];
      return through ? runClient(request.what, VIP, 80) : runClient(request.what, SERVER.address, SERVER.port);
    }
    case "stream":
      return nodes[request.nodeKind].stream(request.nodeKind === "direct" ? SERVER.address : VIP);
    case "sync":
      return sync(request.by);
    case "change":
      return change(request.what, planes[request.services]);
    case "memory":
      return ownMemory();
    case "kernel memory":
      return kernelMemory();
    case "close":
      for (const plane of Object.values(planes)) plane.remove();
      for (const end of cleanups.reverse()) end();
      return 0;
  }
}

/** Returns the data plane's heap usage for 10,000 virtual IPs in MB, excluding the service objects. */
function ownMemory(): number {
  Bun.gc(true);
  const before = process.memoryUsage().heapUsed;
  const plane = planeWith(vacant, ALL);
  Bun.gc(true);
  const after = process.memoryUsage().heapUsed;
  plane.remove();
  return (after - before) / 1e6;
}

/**
 * Returns the kernel memory in MB for the table, elements and routes of 10,000 virtual IPs, after the process that
 * created them exits. Excludes hash table buckets, which the kernel does not charge to a cgroup.
 */
async function kernelMemory(): Promise<number> {
  const group = openMemoryGroup();
  const fill = async (count: number): Promise<number> => {
    const command = group.enter([process.execPath, FILL, String(count)]);
    const child = vacant.enter(() => Bun.spawn(command, { stdio: ["ignore", "inherit", "inherit"] }));
    if ((await child.exited) !== 0) throw new Error("cannot program the virtual IPs; see the output above");
    // The kernel frees the process's own memory shortly after it exits.
    await Bun.sleep(300);
    return group.kernelBytes();
  };
  try {
    const before = await fill(0);
    return ((await fill(MANY)) - before) / 1e6;
  } finally {
    openNftablesDataplane(vacant, systemClock).remove();
    group.close();
  }
}

await serve<Request, Reply>(async (request) => ({ value: await measured(request) }));

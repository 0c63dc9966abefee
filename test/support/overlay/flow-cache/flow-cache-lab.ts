import { expect } from "chai";
import { readStatus } from "../../../../agent/status/status-file.ts";
import type { Kernel } from "../../../../kernel/kernel.ts";
import { linuxFiles } from "../../../../kernel/system/file.ts";
import { findFilters } from "../../../../overlay/flow-cache/kernel/filters.ts";
import type { FlowCacheReport } from "../../../../overlay/flow-cache/report.ts";
import { runIn, setRealFrames } from "../../kernel/namespace-shell.ts";
import { isKernelAtLeast } from "../../kernel/release.ts";
import { type ClusterLab, useClusterLab } from "../../lab/cluster.ts";
import { LabState } from "../../lab/state.ts";
import { attachContainer, type LabContainer } from "../../policy/lab.ts";
import { type FlowPath, RawFlow, REQUEST } from "../../traffic/raw-flow.ts";
import type { Family, Protocol, RawSocket } from "../../traffic/raw-socket.ts";
import { PROBE_MS, retry, until } from "../../wait.ts";

export const FAMILIES: readonly Family[] = [4, 6];
export const NODES = [1, 2] as const;
/** Both virtual IPs forward TCP and UDP on {@link VIP_PORT} to the server. */
export const VIPS = { 4: "11.9.9.9", 6: "fd02::9" } as const;
export const VIP_PORT = 6000;
/** The second host publishes this port of the server. */
export const PUBLISHED_PORT = 7000;
/** Longer than the flow cache trusts an entry. */
export const LEASE_END_MS = 1200;
/** Many firewalls have this rule, which turns a wrong verdict of connection tracking into a lost packet. */
export const DROP_INVALID = "ct state invalid drop";

const MARKER = Buffer.from("M");
const BUFFER = Buffer.alloc(2 ** 16);

/** A connection tracking entry, as the conntrack program lists it. */
export interface Tracked {
  readonly seconds: number;
  /** Only TCP has a state. */
  readonly state: string | undefined;
  /** The destination after translation. */
  readonly backend: string;
  /** A new entry for the same flow can get the same ID. */
  readonly id: string;
}

interface RuleOptions {
  readonly hosts?: readonly Kernel[];
  readonly family?: string;
  readonly hook?: string;
  readonly type?: string;
}

const endpoints = LabState.setBy<Record<"client" | "stranger" | "server", LabContainer>>("startFlowCacheCluster");
const freePorts = new LabState(() => ({ next: 10_000 }));
const paths = new WeakMap<RawFlow, FlowPath>();
const translatedPorts = new WeakMap<RawFlow, string>();

export const getClient = (lab: ClusterLab): LabContainer => endpoints.get(lab).client;
export const getServer = (lab: ClusterLab): LabContainer => endpoints.get(lab).server;

/**
 * Starts two hosts. The first has the client container, and a stranger on another open network. The second has the
 * server container.
 */
export async function startFlowCacheCluster(lab: ClusterLab): Promise<void> {
  const overlays = [
    "dcos=9.0.0.0/8,fd01:b::/64",
    "other=10.92.0.0/16,fd00:92::/64",
    "shut=10.91.0.0/16,fd00:91::/64,isolated",
  ];
  await lab.up("--nodes", "2", ...overlays.flatMap((overlay) => ["--overlay", overlay]));
  const portMappings = [{ hostPort: PUBLISHED_PORT, containerPort: PUBLISHED_PORT, protocol: "tcp" }];
  const client = await attachContainer(lab, 1);
  const server = await attachContainer(lab, 2, [], { capabilities: { portMappings } });
  const stranger = await attachContainer(lab, 1, [], { overlay: "other" });
  endpoints.set(lab, { client, stranger, server });
  const vips = [`${VIPS[4]}:${VIP_PORT}`, `[${VIPS[6]}]:${VIP_PORT}`];
  const ports = ["tcp", "udp"].map((protocol) => ({ container: VIP_PORT, protocol, vips }));
  const published = { container: PUBLISHED_PORT, host: PUBLISHED_PORT };
  lab.setTasks(1, "shop", [
    { name: "client", addresses: client.addresses },
    { name: "stranger", addresses: stranger.addresses },
  ]);
  lab.setTasks(2, "shop", [{ name: "server", addresses: server.addresses, ports: [...ports, published] }]);
  for (const family of FAMILIES) await waitForPath(vipPath(lab, family));
}

/** Returns a path between two containers, with a port that no other test uses. By default, its flows use an edge. */
export function newPath(lab: ClusterLab, family: Family, client = getClient(lab), server = getServer(lab)): FlowPath {
  return {
    client: client.kernel,
    server: server.kernel,
    address: selectAddress(server, family),
    port: freePorts.get(lab).next++,
  };
}

/** Returns a path between two networks. Its busy flows have leases and conntrack entries on both hosts. */
export function crossPath(lab: ClusterLab, family: Family): FlowPath {
  return newPath(lab, family, endpoints.get(lab).stranger);
}

/** The busy flows of this path have leases on the client's host, which translates them. The other host uses an edge. */
export function vipPath(lab: ClusterLab, family: Family, client = getClient(lab)): FlowPath {
  return { client: client.kernel, server: getServer(lab).kernel, address: VIPS[family], port: VIP_PORT };
}

export function waitForPath(path: FlowPath): Promise<void> {
  return retry(() => RawFlow.open("tcp", path, PROBE_MS).close());
}

/** Opens a flow that ends with the test. */
export function openFlow(lab: ClusterLab, protocol: Protocol, path: FlowPath): RawFlow {
  const flow = lab.keep(RawFlow.open(protocol, path));
  paths.set(flow, path);
  return flow;
}

/** Opens a flow, and waits until the flow caches of both hosts carry it. */
export async function openCachedFlow(lab: ClusterLab, protocol: Protocol, path: FlowPath): Promise<RawFlow> {
  if (protocol === "udp") await prepareForDatagrams(lab, path);
  return openFlow(lab, protocol, path).waitUntilCached(lab.kernels);
}

/**
 * Before Linux 6.6, the programs need a qdisc, and a link drops its output while a qdisc is added. There, a cached
 * TCP connection shows that the attachment is over. On later kernels, the tests require that it loses no datagram.
 */
export async function prepareForDatagrams(lab: ClusterLab, path: FlowPath): Promise<void> {
  if (!isKernelAtLeast(6, 6)) (await openCachedFlow(lab, "tcp", path)).finish();
}

/** Sends traffic until a host routes every packet of a flow. */
export function waitUntilUncached(lab: ClusterLab, flow: RawFlow, node: number): Promise<void> {
  const isRouted = () => flow.measureRoutedShares([lab.host(node)]).every((share) => share >= 1);
  return until(isRouted, `n${node} to route every packet`);
}

/** Attaches a container that ends with the test. */
export async function attachBriefly(...[lab, ...args]: Parameters<typeof attachContainer>): Promise<LabContainer> {
  const container = await attachContainer(lab, ...args);
  lab.defer(container.detach);
  return container;
}

export async function changeBriefly(
  lab: ClusterLab,
  kernel: Kernel,
  script: string,
  undoScript: string,
): Promise<void> {
  await runIn(kernel, script);
  lab.defer(() => runIn(kernel, undoScript));
}

/** Adds an operator's own nftables rules. */
export async function addRules(lab: ClusterLab, rules: string, options: RuleOptions = {}): Promise<void> {
  const { hosts = lab.kernels, family = "inet", hook = "forward", type = "filter" } = options;
  const table = `table ${family} operator`;
  const chain = `chain ${hook} { type ${type} hook ${hook} priority 0; ${rules}; }`;
  for (const host of hosts) await changeBriefly(lab, host, `nft '${table} { ${chain}; }'`, `nft delete ${table}`);
}

/** `name` lacks the prefix `nf_conntrack_`. */
export function setConntrack(lab: ClusterLab, name: string, value: number): void {
  const path = `net/netfilter/nf_conntrack_${name}`;
  for (const host of lab.kernels) {
    const previous = host.sysctl(path) ?? "";
    host.setSysctl(path, String(value));
    lab.defer(() => host.setSysctl(path, previous));
  }
}

export async function useRealFrames(lab: ClusterLab): Promise<void> {
  for (const node of NODES) {
    await setRealFrames(lab.underlay, `n${node}`, lab.host(node), true);
    lab.defer(() => setRealFrames(lab.underlay, `n${node}`, lab.host(node), false));
  }
}

/** Makes the hosts and the containers verify all checksums in software. */
export async function verifyChecksums(lab: ClusterLab): Promise<void> {
  for (const kernel of [...lab.kernels, ...Object.values(endpoints.get(lab)).map(({ kernel }) => kernel)])
    await changeBriefly(lab, kernel, "ethtool -K eth0 rx off", "ethtool -K eth0 rx on");
}

/** Returns the name of the host's end of a container's veth pair. */
export function findVeth(lab: ClusterLab, { kernel, node }: LabContainer): string {
  return lab.host(node).linkAt(kernel.link("eth0")?.peer ?? 0)?.name ?? "no link";
}

/** Returns a flow's entry on a host. */
export async function findTracked(lab: ClusterLab, flow: RawFlow, node: number): Promise<Tracked | undefined> {
  // The server's host sees the backend's port, which the tests keep equal to the virtual IP's.
  const list = `conntrack -L -f ipv${flow.family} -p ${flow.protocol} -o id --dport ${paths.get(flow)?.port}`;
  const onClientHost = await runIn(lab.host(1), `${list} --sport ${flow.clientPort}`);
  // It also sees the source port that the client's host has chosen.
  const translated = / dport=\d+ .* dport=(\d+) /.exec(onClientHost)?.[1];
  if (translated !== undefined) translatedPorts.set(flow, translated);
  const sourcePort = translatedPorts.get(flow) ?? flow.clientPort;
  const line = node === 1 ? onClientHost : await runIn(lab.host(node), `${list} --sport ${sourcePort}`);
  const [, seconds, state, backend = "", id] = /^\w+ +\d+ (\d+) ([A-Z_]+ )?.* src=(\S+) .* id=(\d+)/.exec(line) ?? [];
  return id === undefined ? undefined : { seconds: Number(seconds), state: state?.trim(), backend, id };
}

/** Waits until conntrack would keep an idle connection that had a lease for days instead of minutes. */
export async function expectEstablishedTimeout(
  lab: ClusterLab,
  flow: RawFlow,
  nodes: readonly number[] = NODES,
): Promise<void> {
  for (const node of nodes)
    await retry(async () => expect((await findTracked(lab, flow, node))?.seconds, `n${node}`).to.be.above(86_400));
}

/** Returns the flow cache's part of an agent's status. */
export function readCacheReport(lab: ClusterLab, node: number): FlowCacheReport | undefined {
  return readStatus(linuxFiles, lab.path(node, "run"))?.flowCache;
}

export async function waitForCacheState(
  lab: ClusterLab,
  state: FlowCacheReport["state"],
  nodes: readonly number[] = NODES,
): Promise<void> {
  for (const node of nodes) await retry(() => expect(readCacheReport(lab, node), `n${node}`).to.include({ state }));
}

/** Waits until the agents have released all connections that had leases. */
export async function waitUntilReleased(lab: ClusterLab): Promise<void> {
  for (const node of NODES) await retry(() => expect(readCacheReport(lab, node)?.connections, `n${node}`).to.equal(0));
}

/** Returns the links of a host that have programs of the flow cache, or a qdisc for them. */
export async function listHooks(lab: ClusterLab, node: number): Promise<string[]> {
  const host = lab.host(node);
  const withQdisc = [...(await runIn(host, "tc qdisc show")).matchAll(/clsact .*dev (\S+)/g)].map(
    ([, name = ""]) => name,
  );
  const withPrograms = findFilters(host).map(({ link }) => host.linkAt(link)?.name ?? "");
  return [...new Set([...withQdisc, ...withPrograms])];
}

/** Starts one lab for the current suite, and reverts each test's changes. */
export function useFlowCacheLab(): ClusterLab {
  const lab = useClusterLab();
  before("start the lab", () => startFlowCacheCluster(lab));
  return lab;
}

export function selectAddress({ addresses }: LabContainer, family: Family): string {
  return addresses.find((address) => address.includes(":") === (family === 6)) ?? "no address";
}

/** Sends a byte, unless the connection has failed. */
function trySend(socket: RawSocket, bytes: Uint8Array): void {
  try {
    socket.send(bytes);
  } catch {
    // The test decides whether the flow had to survive.
  }
}

/** Returns the data that has arrived or that arrives within `limitMs`. A failed connection has none. */
export function drain(socket: RawSocket, limitMs = 0): string {
  let text = "";
  try {
    for (let length = socket.tryReceive(BUFFER, limitMs); length; length = socket.tryReceive(BUFFER))
      text += BUFFER.toString("latin1", 0, length);
  } catch {
    // A reset or an ICMP error also means that nothing else arrived.
  }
  return text;
}

/** Sends in both directions while `action` runs, so that the flows' entries are fresh when it ends. */
export async function keepBusy<T>(flows: readonly RawFlow[], action: () => Promise<T>): Promise<T> {
  const sockets = flows.flatMap(({ client, server }) => [client, server]);
  const timer = setInterval(() => {
    for (const socket of sockets) trySend(socket, REQUEST);
    for (const socket of sockets) drain(socket);
  }, 10);
  return action().finally(() => clearInterval(timer));
}

/** Discards the bytes of {@link keepBusy} that are still on their way, so that `exchange` works again. */
export function settle({ client, server }: RawFlow): void {
  for (const [sender, receiver] of [
    [client, server],
    [server, client],
  ] as const) {
    sender.send(MARKER);
    while (BUFFER[receiver.receive(BUFFER) - 1] !== MARKER[0]);
  }
}

/** Asserts that not even the next packet of a flow reaches its server. */
export function expectCut(flows: readonly RawFlow[], from: "client" | "server" = "client"): void {
  for (const flow of flows) for (const _ of [1, 2]) trySend(flow[from], MARKER);
  Bun.sleepSync(100);
  for (const { [from === "client" ? "server" : "client"]: receiver, protocol, family } of flows)
    expect(drain(receiver) + drain(receiver), `${protocol} over IPv${family}`).not.to.include(MARKER.toString());
}

import { expect } from "chai";
import { readStatus } from "../../agent/status/status-file.ts";
import { linuxFiles } from "../../kernel/file.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { createFlowKernel } from "../../overlay/flow-cache/kernel/linux.ts";
import type { FlowCacheReport } from "../../overlay/flow-cache/report.ts";
import { printsLogsOfFailures } from "./failure-logs.ts";
import { isKernelAtLeast } from "./kernel-release.ts";
import { sweepLabs } from "./lab.ts";
import { runIn, setRealFrames } from "./namespace-shell.ts";
import { type LabContainer, PolicyLab } from "./policy-lab.ts";
import { type FlowPath, RawFlow, REQUEST } from "./raw-flow.ts";
import type { Family, Protocol, RawSocket } from "./raw-socket.ts";
import { PROBE_MS, retry, until } from "./wait.ts";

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

/** Two hosts with real agents, a client container on the first and a server container on the second. */
export class FlowCacheLab extends PolicyLab {
  client!: LabContainer;
  server!: LabContainer;
  readonly #undo: (() => unknown)[] = [];
  readonly #ports = new WeakMap<RawFlow, number>();
  #port = 10_000;

  get hosts(): Kernel[] {
    return NODES.map((node) => this.host(node));
  }

  async open(): Promise<void> {
    const overlays = ["dcos=9.0.0.0/8,fd01:b::/64", "shut=10.91.0.0/16,fd00:91::/64,isolated"];
    await this.up("--nodes", "2", ...overlays.flatMap((overlay) => ["--overlay", overlay]));
    const portMappings = [{ hostPort: PUBLISHED_PORT, containerPort: PUBLISHED_PORT, protocol: "tcp" }];
    this.client = await this.attach(1);
    this.server = await this.attach(2, [], { capabilities: { portMappings } });
    const vips = [`${VIPS[4]}:${VIP_PORT}`, `[${VIPS[6]}]:${VIP_PORT}`];
    const ports = ["tcp", "udp"].map((protocol) => ({ container: VIP_PORT, protocol, vips }));
    this.setTasks(1, "shop", [{ name: "client", addresses: this.client.addresses }]);
    this.setTasks(2, "shop", [{ name: "server", addresses: this.server.addresses, ports }]);
    for (const family of FAMILIES) await this.waitForPath(this.vipPath(family));
  }

  override async up(...options: string[]): Promise<void> {
    await super.up(...options);
    if (isKernelAtLeast(6, 6)) return;
    for (const node of NODES) {
      await retry(async () =>
        expect(await this.tryCommand(node, "status").then(({ stdout }) => stdout)).to.include(
          "set flow_cache_qdisc to on",
        ),
      );
      expect(await runIn(this.host(node), "tc qdisc show")).to.not.include("clsact");
      await this.reload(node, { flow_cache_qdisc: "on" });
    }
  }

  /** Returns a path between two containers, with a port that no other test uses. */
  newPath(family: Family, client = this.client, server = this.server): FlowPath {
    return { client: client.kernel, server: server.kernel, address: selectAddress(server, family), port: this.#port++ };
  }

  vipPath(family: Family, client = this.client): FlowPath {
    return { client: client.kernel, server: this.server.kernel, address: VIPS[family], port: VIP_PORT };
  }

  waitForPath(path: FlowPath): Promise<void> {
    return retry(() => RawFlow.open("tcp", path, PROBE_MS).close());
  }

  /** Opens a flow that ends with the test. */
  connect(protocol: Protocol, path: FlowPath): RawFlow {
    const flow = this.keep(RawFlow.open(protocol, path));
    this.#ports.set(flow, path.port);
    return flow;
  }

  /** Opens a flow, and waits until the flow caches of both hosts carry it. */
  async cache(protocol: Protocol, path: FlowPath): Promise<RawFlow> {
    if (protocol === "udp") await this.prepareForDatagrams(path);
    return this.connect(protocol, path).waitUntilCached(this.hosts);
  }

  /**
   * Before Linux 6.6, the programs need a qdisc, and a link drops its output while a qdisc is added. There, a TCP
   * connection causes the attachment. On later kernels, the tests require that it loses no datagram.
   */
  async prepareForDatagrams(path: FlowPath): Promise<void> {
    if (!isKernelAtLeast(6, 6)) (await this.cache("tcp", path)).finish();
  }

  /** Sends traffic until a host routes every packet of a flow. */
  waitUntilUncached(flow: RawFlow, node: number): Promise<void> {
    const isRouted = () => flow.measureRoutedShares([this.host(node)]).every((share) => share >= 1);
    return until(isRouted, `n${node} to route every packet`);
  }

  /** Attaches a container that ends with the test. */
  async attachBriefly(...args: Parameters<PolicyLab["attach"]>): Promise<LabContainer> {
    const container = await this.attach(...args);
    this.defer(container.detach);
    return container;
  }

  keep<T extends RawFlow | RawSocket>(resource: T): T {
    this.defer(() => resource.close());
    return resource;
  }

  /** Registers an action for the end of the test. The actions run in reverse order. */
  defer(action: () => unknown): void {
    this.#undo.push(action);
  }

  async undo(): Promise<void> {
    const errors: unknown[] = [];
    for (const action of this.#undo.splice(0).reverse()) await Promise.try(action).catch((error) => errors.push(error));
    if (errors.length > 0) throw errors[0];
  }

  async change(kernel: Kernel, script: string, undoScript: string): Promise<void> {
    await runIn(kernel, script);
    this.defer(() => runIn(kernel, undoScript));
  }

  /** Adds an operator's own nftables rules. */
  async addRules(rules: string, options: RuleOptions = {}): Promise<void> {
    const { hosts = this.hosts, family = "inet", hook = "forward", type = "filter" } = options;
    const table = `table ${family} operator`;
    const chain = `chain ${hook} { type ${type} hook ${hook} priority 0; ${rules}; }`;
    for (const host of hosts) await this.change(host, `nft '${table} { ${chain}; }'`, `nft delete ${table}`);
  }

  /** `name` lacks the prefix `nf_conntrack_`. */
  setConntrack(name: string, value: number): void {
    const path = `net/netfilter/nf_conntrack_${name}`;
    for (const host of this.hosts) {
      const previous = host.sysctl(path) ?? "";
      host.setSysctl(path, String(value));
      this.defer(() => host.setSysctl(path, previous));
    }
  }

  async useRealFrames(): Promise<void> {
    for (const node of NODES) {
      await setRealFrames(this.underlay, `n${node}`, this.host(node), true);
      this.defer(() => setRealFrames(this.underlay, `n${node}`, this.host(node), false));
    }
  }

  /** Makes the hosts and both containers verify all checksums in software. */
  async verifyChecksums(): Promise<void> {
    for (const kernel of [...this.hosts, this.client.kernel, this.server.kernel])
      await this.change(kernel, "ethtool -K eth0 rx off", "ethtool -K eth0 rx on");
  }

  /** Returns the name of the host's end of a container's veth pair. */
  findVeth({ kernel, node }: LabContainer): string {
    return this.host(node).linkAt(kernel.link("eth0")?.peer ?? 0)?.name ?? "no link";
  }

  /** Returns a flow's entry on a host. */
  async findTracked(flow: RawFlow, node: number): Promise<Tracked | undefined> {
    const { family, protocol, clientPort } = flow;
    const list = `conntrack -L -f ipv${family} -p ${protocol} --sport ${clientPort} -o id`;
    // The server's host sees the backend's port, which the tests keep equal to the virtual IP's.
    const line = await runIn(this.host(node), `${list} --dport ${this.#ports.get(flow)}`);
    const [, seconds, state, backend = "", id] = /^\w+ +\d+ (\d+) ([A-Z_]+ )?.* src=(\S+) .* id=(\d+)/.exec(line) ?? [];
    return id === undefined ? undefined : { seconds: Number(seconds), state: state?.trim(), backend, id };
  }

  /** Waits until both hosts would keep an idle connection for days instead of minutes. */
  async expectEstablishedTimeout(flow: RawFlow): Promise<void> {
    for (const node of NODES)
      await retry(async () => expect((await this.findTracked(flow, node))?.seconds, `n${node}`).to.be.above(86_400));
  }

  /** Returns the flow cache's part of an agent's status. */
  readReport(node: number): FlowCacheReport | undefined {
    return readStatus(linuxFiles, this.path(node, "run"))?.flowCache;
  }

  async waitForState(state: FlowCacheReport["state"], nodes: readonly number[] = NODES): Promise<void> {
    for (const node of nodes) await retry(() => expect(this.readReport(node), `n${node}`).to.include({ state }));
  }

  /** Returns the links of a host that have programs of the flow cache, or a qdisc for them. */
  async listHooks(node: number): Promise<string[]> {
    const host = this.host(node);
    const withQdisc = [...(await runIn(host, "tc qdisc show")).matchAll(/clsact .*dev (\S+)/g)].map(
      ([, name = ""]) => name,
    );
    const withPrograms = createFlowKernel(host)
      .findLinks()
      .map((index) => host.linkAt(index)?.name ?? "");
    return [...new Set([...withQdisc, ...withPrograms])];
  }
}

/** Starts one lab for the current suite, and reverts each test's changes. */
export function useFlowCacheLab(): () => FlowCacheLab {
  let lab: FlowCacheLab;
  before("start the lab", async () => {
    await sweepLabs();
    lab = new FlowCacheLab();
    await lab.open();
  });
  printsLogsOfFailures(() => lab.labs.logs());
  afterEach("revert the changes", () => lab.undo());
  after("stop the lab", () => lab.close());
  return () => lab;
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
export function expectCut(flows: readonly RawFlow[]): void {
  for (const { client } of flows) for (const _ of [1, 2]) trySend(client, MARKER);
  Bun.sleepSync(100);
  for (const { server, protocol, family } of flows)
    expect(drain(server) + drain(server), `${protocol} over IPv${family}`).not.to.include(MARKER.toString());
}

import { release } from "node:os";
import { expect } from "chai";
import { BpfMap } from "../../../../kernel/bpf/map.ts";
import { programInfo } from "../../../../kernel/bpf/program.ts";
import { bpf, encodeBpfAttribute } from "../../../../kernel/bpf/syscall.ts";
import { invertTuple, type Tuple } from "../../../../kernel/conntrack/linux.ts";
import type { Kernel } from "../../../../kernel/kernel.ts";
import { openLinux } from "../../../../kernel/linux.ts";
import { ScratchNamespaces } from "../../../../kernel/netns/scratch.ts";
import { bufferAddress } from "../../../../kernel/system/ffi.ts";
import { linuxFiles } from "../../../../kernel/system/file.ts";
import { type Family, formatIp, formatPrefix, parseIp } from "../../../../lib/address.ts";
import type { Log } from "../../../../lib/log.ts";
import { runSteps } from "../../../../lib/scheduling/steps.ts";
import { buildEgressCommands, EGRESS_TABLE } from "../../../../overlay/egress.ts";
import { Datapath, type DatapathOptions } from "../../../../overlay/flow-cache/kernel/datapath.ts";
import { PROTOCOL, TCP_FLAG } from "../../../../overlay/flow-cache/kernel/headers.ts";
import { MAPS, type MapName } from "../../../../overlay/flow-cache/kernel/layout.ts";
import type { CachedLink, Connection, LinkRole } from "../../../../overlay/flow-cache/kernel/model.ts";
import { findRulesetSymbols, type RulesetSymbols } from "../../../../overlay/flow-cache/kernel/ruleset-symbols.ts";
import { parseDcosNodes } from "../../cluster/dcos-nodes.ts";
import { type Protocol, RawSocket } from "../../traffic/raw-socket.ts";
import { TEST_LIMIT_MS } from "../../wait.ts";
import {
  AT,
  addEthernetHeader,
  addVxlanHeader,
  buildPacket,
  type FrameOptions,
  normalizeTunneled,
} from "./flow-frames.ts";
import {
  addressOf,
  ENDPOINTS,
  macOf,
  PORTS,
  RANGES,
  TUNNEL,
  type TunnelKind,
  TunnelNetwork,
} from "./tunnel-network.ts";

/** The sides from which a packet enters the host. A raw tunnel is its own uplink. */
export const ENTRANCES = ["container", "uplink"] as const;
export type Entrance = (typeof ENTRANCES)[number];
/** A test run can also start on the VXLAN link. */
export type RunEntrance = Entrance | "tunnel";

export const PEER = macOf(ENDPOINTS.peer);
export const SERVER_PORT = 80;
const VIRTUAL_PORT = 8000;
const VIRTUAL_IP = { 4: parseIp("203.0.113.250"), 6: parseIp("2001:db8:ffff:fffe::fa") } as const;
const TRANSLATED_SOURCE = { 4: parseIp("198.19.255.9"), 6: parseIp("2001:db8:9:abcd::9") } as const;
const TC_ACT_REDIRECT = 7;
/** The value of a per-CPU element on the largest machine that Linux supports. */
const ZEROS = new Uint8Array(new ArrayBuffer(8 * 8192));
const SK_BUFF = { bytes: 192, mark: 8, priority: 32, link: 40 } as const;
/** The options with which this kernel behaves like one that cannot decapsulate GSO packets. */
export const OLD_KERNEL: DatapathOptions = { gsoDecapFlag: 1n << 40n };
/** Before Linux 6.3, the uplink's take program hands all IPv6 packets over to the VXLAN driver. */
export const DECAPSULATED_FAMILIES: readonly Family[] =
  release().localeCompare("6.3", "en", { numeric: true }) < 0 ? [4] : [4, 6];
export const BPF_F_TEST_SKB_CHECKSUM_COMPLETE = 1 << 2;

const fail = (message: string, fields?: object): never => expect.fail(`${message} ${JSON.stringify(fields)}`);
export const STRICT_LOG: Log = { debug: fail, info: fail, warn: fail, error: fail };

export interface RigOptions extends DatapathOptions {
  readonly tunnel?: TunnelKind;
}

export interface RunOptions {
  readonly link?: number;
  readonly mark?: number;
  readonly flags?: number;
  /** Lets the programs believe that a packet which the run leaves to the VXLAN driver waits in its queue. */
  readonly staysQueued?: boolean;
}

let found: { readonly symbols: RulesetSymbols | undefined } | undefined;

export function findTestSymbols(): RulesetSymbols | undefined {
  found ??= { symbols: runSteps(findRulesetSymbols(linuxFiles)) };
  return found.symbols;
}

/** Runs a shell script in a namespace, and returns its output. */
export function runIn(kernel: Kernel, script: string): string {
  const { success, stdout, stderr } = kernel.enter(() => Bun.spawnSync(["sh", "-ec", script]));
  if (!success) throw new Error(`${script}: ${stderr}`);
  return stdout.toString();
}

/** Keeps this thread on one CPU until disposal, so that its packets share their notes and queues. */
export function useOneCpu(): Disposable {
  const taskset = (...mask: string[]) => Bun.spawnSync(["taskset", "-p", ...mask, `${process.pid}`]).stdout.toString();
  const all = BigInt(`0x${taskset().split(": ")[1]?.trim().replaceAll(",", "")}`);
  taskset((all & -all).toString(16));
  return { [Symbol.dispose]: () => void taskset(all.toString(16)) };
}

/** The flow cache's programs and the agent's marks on a host, without an agent. Leases outlast the test. */
export class FlowRig implements Disposable {
  readonly #open = new DisposableStack();
  readonly #taps = new Map<string, RawSocket>();
  readonly #maps = new Map<MapName, BpfMap>();
  readonly #tunnel: TunnelKind;
  readonly network: TunnelNetwork;
  readonly datapath: Datapath;
  /** A local client with such a low port cannot use an edge. */
  #nextPort = 10_000;

  constructor({ tunnel = "vxlan", ...options }: RigOptions = {}) {
    this.#tunnel = tunnel;
    this.network = new TunnelNetwork(this.#open.use(new ScratchNamespaces(this.own(openLinux()))), tunnel);
    const { host, rawEnd } = this.network;
    if (rawEnd !== undefined) this.#taps.set("uplink", this.own(rawEnd));
    this.datapath = this.own(new Datapath(host, { leaseMs: TEST_LIMIT_MS, symbols: findTestSymbols(), ...options }));
    for (const link of [...PORTS, "tunnel", "uplink"] as const) {
      if (link === "uplink" && tunnel !== "vxlan") continue;
      if (!this.datapath.attach(this.network.idOf(link), this.#roleOf(link))) throw new Error(`${link} is unsuitable`);
    }
    const index = this.network.indexOf("tunnel");
    this.datapath.setLink(index, { role: tunnel, bridge: index, bridgeMac: macOf(ENDPOINTS.tunnel) });
    this.setPorts();
    this.#addMarks();
    // The agent sets this flag on each conntrack entry instead.
    host.setSysctl("net/netfilter/nf_conntrack_tcp_be_liberal", "1");
    this.grant();
    if (tunnel === "vxlan") this.#addPeer();
  }

  own<T extends { close(): void }>(resource: T): T {
    return this.#open.adopt(resource, () => resource.close());
  }

  /** Tells the programs that the current rules have been examined. */
  grant(ms = TEST_LIMIT_MS): void {
    this.datapath.terms.grant(ms, this.network.host.nftables.generation());
  }

  /** By default, the network has a policy and allows leases. */
  setPorts(changes: Partial<CachedLink> = {}): void {
    for (const port of PORTS) {
      this.datapath.setLink(this.network.indexOf(port), {
        role: "port",
        bridge: this.network.indexOf("gateway"),
        bridgeMac: macOf(ENDPOINTS.gateway),
        containerMac: macOf(ENDPOINTS[port]),
        ranges: Object.values(RANGES),
        guard: { bindAddresses: true, bridgeNetfilter: true },
        allowsLeases: true,
        ...changes,
      });
    }
  }

  /** Opens one of the maps of the take programs. */
  map(name: MapName): BpfMap {
    return this.#maps.getOrInsertComputed(name, () => {
      const { maps } = programInfo(this.datapath.programsFor(name === "queued" ? "uplink" : "port").ingress.descriptor);
      const [map] = maps.flatMap((id) => BpfMap.byId(id, MAPS[name]) ?? []);
      if (map === undefined) throw new Error(`the programs have no map ${name}`);
      return this.own(map);
    });
  }

  /** Makes the container and the peer ignore all packets, so that crafted frames get no replies. */
  silenceEnds(): this {
    for (const { nftables } of [this.network.container, this.network.peer]) {
      nftables.run(["add table inet t", "add chain inet t c { type filter hook prerouting priority 0; policy drop; }"]);
    }
    return this;
  }

  addRules(hook: "prerouting" | "forward" | "postrouting", ...rules: string[]): void {
    const type = hook === "forward" ? "filter" : "nat";
    this.network.host.nftables.run([
      "add table inet t",
      `add chain inet t ${hook} { type ${type} hook ${hook} priority 0; }`,
      ...rules.map((rule) => `add rule inet t ${hook} ${rule}`),
    ]);
    this.grant();
  }

  /** Describes a new connection from the container to the peer. With `nat`, rules translate both addresses and ports. */
  describe(protocol: Protocol, family: Family, nat = false, sourcePort = this.#nextPort++): Connection {
    const direct: Tuple = {
      protocol: PROTOCOL[protocol],
      source: addressOf(ENDPOINTS.container, family),
      destination: addressOf(ENDPOINTS.peer, family),
      sourcePort,
      destinationPort: SERVER_PORT,
    };
    if (!nat) return { original: direct, reply: invertTuple(direct) };
    const leaving = { ...direct, source: TRANSLATED_SOURCE[family], sourcePort: this.#nextPort++ };
    const [match, ip] = [`meta nfproto ipv${family} ${protocol} sport ${sourcePort}`, family === 4 ? "ip" : "ip6"];
    const format = (tuple: Tuple) => `${family === 4 ? formatIp(tuple.source) : `[${formatIp(tuple.source)}]`}`;
    this.addRules("prerouting", `${match} dnat ${ip} to ${format(invertTuple(leaving))}:${SERVER_PORT}`);
    this.addRules("postrouting", `${match} snat ${ip} to ${format(leaving)}:${leaving.sourcePort}`);
    const original = { ...direct, destination: VIRTUAL_IP[family], destinationPort: VIRTUAL_PORT };
    return { original, reply: invertTuple(leaving) };
  }

  /** Inserts a new connection, with its source port as its ID, and earns a lease in both directions. */
  lease(protocol: Protocol, family: Family, nat = false, options: FrameOptions = {}): Connection {
    const connection = this.describe(protocol, family, nat);
    this.datapath.insert(connection.original.sourcePort, connection);
    for (const at of ENTRANCES) this.forward(at, this.build(at, connection, options));
    return connection;
  }

  /** Builds a frame as it arrives at the host. The container sends the connection's original direction. */
  build(at: RunEntrance, { original, reply }: Connection, inner: FrameOptions = {}, outer: FrameOptions = {}): Buffer {
    return this.wrap(at, buildPacket(at === "container" ? original : reply, inner), outer);
  }

  /** Adds the headers with which an IP packet arrives at the host. */
  wrap(at: RunEntrance, packet: Buffer, outer: FrameOptions = {}): Buffer {
    const { container, gateway, tunnel, peer, uplink, peerUplink } = ENDPOINTS;
    if (at === "container") return addEthernetHeader([macOf(gateway), macOf(container)], packet);
    if (this.#tunnel !== "vxlan") return packet;
    const frame = addEthernetHeader([macOf(tunnel), macOf(peer)], packet);
    if (at === "tunnel") return frame;
    const addresses = { source: addressOf(peerUplink, 4), destination: addressOf(uplink, 4) };
    const tuple = { protocol: PROTOCOL.udp, ...addresses, sourcePort: 50_000, destinationPort: TUNNEL.port };
    const datagram = buildPacket(tuple, { payload: addVxlanHeader(TUNNEL.vni, frame), ...outer });
    return addEthernetHeader([macOf(uplink), macOf(peerUplink)], datagram);
  }

  /** Returns the IP packet of a frame that has entered at `at` and left on the other side. */
  unwrap(at: Entrance, frame: Buffer): Buffer {
    return frame.subarray(at === "uplink" ? AT.ip : this.#tunnel === "vxlan" ? AT.inner + AT.ip : 0);
  }

  /** Returns the bytes of such a frame in which the cache must agree with the kernel. */
  normalize(at: Entrance, frame: Buffer): string {
    return at === "container" && this.#tunnel === "vxlan" ? normalizeTunneled(frame) : frame.toString("hex");
  }

  /** A packet socket at the far end of a link. */
  tap(at: Entrance | "neighbor"): RawSocket {
    const { container, peer } = this.network;
    return this.#taps.getOrInsertComputed(at, () =>
      this.own(at === "uplink" ? RawSocket.capture(peer, "eth0") : RawSocket.capture(container, ENDPOINTS[at].dev)),
    );
  }

  /** Sends a frame into the host, and waits for the unicast frame that comes out on the other side. */
  forward(at: Entrance, frame: Uint8Array): Buffer {
    const exit = at === "container" ? "uplink" : "container";
    this.tap(exit);
    this.tap(at).send(frame);
    return this.receive(exit);
  }

  /** Waits for the next unicast frame that the host sends on a link. */
  receive(exit: Entrance | "neighbor"): Buffer {
    for (const buffer = Buffer.alloc(2048); ;) {
      const frame = buffer.subarray(0, this.tap(exit).receive(buffer));
      const isRaw = exit === "uplink" && this.#tunnel !== "vxlan";
      if (isRaw ? !isIpv6Multicast(frame) : (frame.readUInt8(0) & 1) === 0) return frame;
    }
  }

  /** Runs a take program on a frame with BPF_PROG_TEST_RUN, which sends nothing. */
  run(at: RunEntrance, frame: Uint8Array, options: RunOptions = {}) {
    const { link = this.network.indexOf(at), mark = 0, flags = 0 } = options;
    const context = Buffer.from(new ArrayBuffer(SK_BUFF.bytes));
    context.writeUInt32LE(link, SK_BUFF.link);
    context.writeUInt32LE(mark, SK_BUFF.mark);
    const data = Buffer.from(new ArrayBuffer(2048));
    data.set(frame);
    const program = this.datapath.programsFor(this.#roleOf(at)).ingress.descriptor;
    const attribute = encodeBpfAttribute({
      u32: { 0: program, 8: frame.length, 12: data.length, 40: context.length, 44: context.length, 64: flags },
      u64: { 16: bufferAddress(data), 24: bufferAddress(data), 48: bufferAddress(context), 56: bufferAddress(context) },
    });
    this.network.host.enter(() => bpf("run a take program", "programTestRun", attribute));
    if (at === "uplink" && !options.staysQueued) this.#clearQueueFlags();
    const result = Buffer.from(attribute);
    const verdict = result.readInt32LE(4);
    const isForTunnel = at === "uplink" && data.toHex().startsWith(macOf(ENDPOINTS.tunnel).replaceAll(":", ""));
    return {
      /** The packet has skipped the host's IP stack. */
      isTaken: verdict === TC_ACT_REDIRECT && !isForTunnel,
      /** The packet has skipped only the VXLAN driver. */
      isUnpacked: verdict === TC_ACT_REDIRECT && isForTunnel,
      verdict,
      frame: data.subarray(0, result.readUInt32LE(12)),
      priority: context.readUInt32LE(SK_BUFF.priority),
    };
  }

  /** The number of packets that the cache has forwarded from one entrance. */
  countHits(at: Entrance, connection: Connection): number {
    return this.datapath.lookup(connection).find(({ isReply }) => isReply === (at === "uplink"))?.packets ?? 0;
  }

  [Symbol.dispose](): void {
    this.#open.dispose();
  }

  #roleOf(link: RunEntrance | "neighbor"): LinkRole {
    if (link === "uplink") return link;
    return link === "tunnel" ? this.#tunnel : "port";
  }

  #addMarks(): void {
    const overlay = {
      name: "shop",
      subnet: formatPrefix(RANGES[4]),
      prefix: 24,
      subnet6: formatPrefix(RANGES[6]),
      prefix6: 64,
    };
    const cluster = parseDcosNodes(
      JSON.stringify({ overlays: [overlay], nodes: [{ name: "other", address: "192.0.2.1" }] }),
    );
    const input = { cluster, node: "host", routes: [], claimed: Object.values(RANGES) };
    this.network.host.nftables.run([
      `add table inet ${EGRESS_TABLE}`,
      ...buildEgressCommands(input, { hasFlowCache: true }),
    ]);
  }

  /** Shows the programs how the kernel chooses source ports. Each packet does so with a probability of one half. */
  #addPeer(): void {
    this.datapath.insertPeer(PEER);
    for (let count = 0; count < 60; count++) {
      this.forward("container", this.build("container", this.describe("tcp", 4), { tcpFlags: TCP_FLAG.rst }));
      this.datapath.terms.revoke();
    }
  }

  #clearQueueFlags(): void {
    const [key, value] = [bufferAddress(ZEROS), bufferAddress(ZEROS)];
    const attribute = encodeBpfAttribute({ u32: { 0: this.map("queued").descriptor }, u64: { 8: key, 16: value } });
    bpf("clear the queue flags", "mapUpdate", attribute);
  }
}

function isIpv6Multicast(packet: Buffer): boolean {
  return packet.readUInt8(0) >> 4 === 6 && packet[24] === 0xff;
}

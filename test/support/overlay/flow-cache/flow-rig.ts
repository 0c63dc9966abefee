import { release } from "node:os";
import { bpf, encodeBpfAttribute } from "../../../../kernel/bpf/syscall.ts";
import { invertTuple } from "../../../../kernel/conntrack/linux.ts";
import type { Kernel } from "../../../../kernel/kernel.ts";
import { openLinux } from "../../../../kernel/linux.ts";
import { ScratchNamespaces } from "../../../../kernel/netns/scratch.ts";
import { bufferAddress } from "../../../../kernel/system/ffi.ts";
import { linuxFiles } from "../../../../kernel/system/file.ts";
import { type Family, formatIp, parseIp } from "../../../../lib/address.ts";
import { BpfDatapath, type DatapathOptions } from "../../../../overlay/flow-cache/kernel/bpf-datapath.ts";
import type { Connection, Tuple } from "../../../../overlay/flow-cache/kernel/datapath.ts";
import { PROTOCOL } from "../../../../overlay/flow-cache/kernel/headers.ts";
import { findSymbols, type Symbols } from "../../../../overlay/flow-cache/kernel/shortcut/symbols.ts";
import {
  addressOf,
  ENDPOINTS,
  macOf,
  TUNNEL,
  TunnelNetwork,
} from "../../../../overlay/flow-cache/kernel/trial-network.ts";
import { type Protocol, RawSocket } from "../../traffic/raw-socket.ts";
import { TEST_LIMIT_MS } from "../../wait.ts";
import { AT, addVxlanHeader, buildFrame, type FrameOptions } from "./flow-frames.ts";

/** The link on which a packet enters the host. */
export type Entrance = "container" | "uplink";

export const SERVER_PORT = 80;
const VIRTUAL_PORT = 8000;
const VIRTUAL_IP = { 4: parseIp("203.0.113.250"), 6: parseIp("2001:db8:ffff:fffe::fa") } as const;
const TRANSLATED_SOURCE = { 4: parseIp("198.19.255.9"), 6: parseIp("2001:db8:9:abcd::9") } as const;
const TC_ACT_REDIRECT = 7;
const SK_BUFF = { bytes: 192, mark: 8, priority: 32, link: 40, tcIndex: 44 } as const;
/** The options with which this kernel behaves like one that cannot decapsulate GSO packets. */
export const OLD_KERNEL: DatapathOptions = { gsoDecapFlag: 1n << 40n };
/** Before Linux 6.3, the uplink's take program hands all IPv6 packets over to the VXLAN driver. */
export const DECAPSULATED_FAMILIES: readonly Family[] =
  release().localeCompare("6.3", "en", { numeric: true }) < 0 ? [4] : [4, 6];
export const BPF_F_TEST_SKB_CHECKSUM_COMPLETE = 1 << 2;

export interface RunOptions {
  readonly link?: number;
  readonly mark?: number;
  readonly flags?: number;
}

let symbols: Symbols | undefined;

/** Returns the option that adds peers and the shortcut to the programs. */
export function findTestSymbols(): Symbols {
  for (const steps = findSymbols(linuxFiles); symbols === undefined;) symbols = steps.next().value ?? undefined;
  return symbols;
}

/** Runs a shell script in a namespace, and returns its output. */
export function runIn(kernel: Kernel, script: string): string {
  const { success, stdout, stderr } = kernel.enter(() => Bun.spawnSync(["sh", "-ec", script]));
  if (!success) throw new Error(`${script}: ${stderr}`);
  return stdout.toString();
}

/** The flow cache's programs on the host of the trial's network, without an agent. Leases outlast the test. */
export class FlowRig implements Disposable {
  readonly #open = new DisposableStack();
  readonly #taps = new Map<Entrance, RawSocket>();
  readonly network: TunnelNetwork;
  readonly datapath: BpfDatapath;
  #nextPort = 20_000;

  constructor(options: DatapathOptions = {}) {
    this.network = new TunnelNetwork(this.#open.use(new ScratchNamespaces(this.own(openLinux()))));
    this.datapath = this.own(new BpfDatapath(this.network.host, { leaseMs: TEST_LIMIT_MS, ...options }));
    this.network.attach(this.datapath);
    this.datapath.renew(TEST_LIMIT_MS);
    // The agent sets this flag on each conntrack entry instead.
    this.addRules("forward", "ct state invalid counter");
    this.network.host.setSysctl("net/netfilter/nf_conntrack_tcp_be_liberal", "1");
  }

  own<T extends { close(): void }>(resource: T): T {
    return this.#open.adopt(resource, () => resource.close());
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
    for (const at of ["container", "uplink"] as const) this.forward(at, this.build(at, connection, options));
    if (!DECAPSULATED_FAMILIES.includes(family)) this.forward("uplink", this.build("uplink", connection, options));
    return connection;
  }

  /** Builds a frame of the connection as it arrives at the host. */
  build(at: Entrance, { original, reply }: Connection, inner: FrameOptions = {}, outer: FrameOptions = {}): Buffer {
    const { container, gateway, tunnel, peer, uplink, peerUplink } = ENDPOINTS;
    if (at === "container") return buildFrame([macOf(gateway), macOf(container)], original, inner);
    const payload = addVxlanHeader(TUNNEL.vni, buildFrame([macOf(tunnel), macOf(peer)], reply, inner));
    const addresses = { source: addressOf(peerUplink, 4), destination: addressOf(uplink, 4) };
    const tuple = { protocol: PROTOCOL.udp, ...addresses, sourcePort: 50_000, destinationPort: TUNNEL.port };
    return buildFrame([macOf(uplink), macOf(peerUplink)], tuple, { payload, ...outer });
  }

  /** A packet socket at the far end of a link. */
  tap(at: Entrance): RawSocket {
    const kernel = at === "container" ? this.network.container : this.network.peer;
    const tap = this.#taps.get(at) ?? this.own(RawSocket.capture(kernel, "eth0"));
    this.#taps.set(at, tap);
    return tap;
  }

  /** Sends a frame into the host, and waits for the TCP or UDP frame that comes out on the other side. */
  forward(at: Entrance, frame: Uint8Array): Buffer {
    const exit = this.tap(at === "container" ? "uplink" : "container");
    this.tap(at).send(frame);
    for (const buffer = Buffer.alloc(2048); ;) {
      const received = buffer.subarray(0, exit.receive(buffer));
      const inner = received.subarray(at === "container" ? AT.inner : 0);
      const protocol = inner[AT.ip + (inner[AT.ip] === 0x45 ? 9 : 6)];
      const isUnicast = ((received[0] ?? 0) & 1) === 0;
      if (isUnicast && (protocol === PROTOCOL.tcp || protocol === PROTOCOL.udp)) return received;
    }
  }

  /** Runs a take program on a frame with BPF_PROG_TEST_RUN, which sends nothing. */
  run(at: Entrance, frame: Uint8Array, options: RunOptions = {}) {
    const { link = this.network.indexOf(at), mark = 0, flags = 0 } = options;
    const context = Buffer.from(new ArrayBuffer(SK_BUFF.bytes));
    context.writeUInt32LE(link, SK_BUFF.link);
    context.writeUInt32LE(mark, SK_BUFF.mark);
    const data = Buffer.from(new ArrayBuffer(2048));
    data.set(frame);
    const program = this.datapath.programsFor(at).ingress?.descriptor ?? -1;
    const attribute = encodeBpfAttribute({
      u32: { 0: program, 8: frame.length, 12: data.length, 40: context.length, 44: context.length, 64: flags },
      u64: { 16: bufferAddress(data), 24: bufferAddress(data), 48: bufferAddress(context), 56: bufferAddress(context) },
    });
    this.network.host.enter(() => bpf("run a take program", "programTestRun", attribute));
    const result = Buffer.from(attribute);
    return {
      isTaken: result.readInt32LE(4) === TC_ACT_REDIRECT,
      verdict: result.readInt32LE(4),
      frame: data.subarray(0, result.readUInt32LE(12)),
      priority: context.readUInt32LE(SK_BUFF.priority),
      tcIndex: context.readUInt32LE(SK_BUFF.tcIndex),
    };
  }

  /** The number of packets that the cache has forwarded from one entrance. */
  countHits(at: Entrance, connection: Connection): number {
    return this.datapath.lookup(connection).find(({ isReply }) => isReply === (at === "uplink"))?.packets ?? 0;
  }

  [Symbol.dispose](): void {
    this.#open.dispose();
  }
}

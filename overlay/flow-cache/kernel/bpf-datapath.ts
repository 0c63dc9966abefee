import { BpfMap } from "../../../kernel/bpf/map.ts";
import { closeProgram, loadProgram, programInfo } from "../../../kernel/bpf/program.ts";
import { RingReader } from "../../../kernel/bpf/ring.ts";
import { invertTuple } from "../../../kernel/conntrack/linux.ts";
import type { Kernel, Link, Mac } from "../../../kernel/kernel.ts";
import type { Direction } from "../../../kernel/links/clsact.ts";
import { DEFAULT_PORT_RANGE, readPortRange } from "../../../kernel/sockets/port-range.ts";
import { FAMILIES } from "../../../lib/address.ts";
import { ignoreErrno, NetError } from "../../../lib/error.ts";
import type { FlowCacheTraffic } from "../report.ts";
import { readKernelClockNs, STOPPED, type Terms, toNanoseconds, writeTerms } from "./control.ts";
import { type Connection, type Datapath, type FlowEntry, type FlowEvent, LEASE_MS, type LinkRole } from "./datapath.ts";
import {
  decodeCounts,
  decodeEntry,
  decodeEvent,
  encodeEntry,
  encodeKey,
  encodePeer,
  encodePeerKeys,
  type LeaseClock,
} from "./entries.ts";
import {
  attachFilters,
  detachFilters,
  hasFilters,
  hasForeignTrafficControl,
  type LinkPrograms,
  type LoadedProgram,
  usesQdisc,
} from "./filters.ts";
import { ENTRY, MAPS, type MapDescriptors, type MapName, PEER } from "./layout.ts";
import { assembleLearn } from "./learn.ts";
import { ShortcutMaps } from "./shortcut/maps.ts";
import { SHORTCUT_LICENSE } from "./shortcut/symbols.ts";
import { assembleTake, type TakeOptions } from "./take.ts";
import { assembleWatch } from "./watch.ts";

/** Only tests and the trial set options other than `symbols`. */
export interface DatapathOptions extends TakeOptions {
  readonly leaseMs?: number;
  /** Replaces the time within which a flow must send enough packets to be reported. */
  readonly watchWindowNs?: bigint;
}

const PROGRAMS = {
  dcos_fc_watch: (maps, { symbols, watchWindowNs }) =>
    assembleWatch(maps, { hasPeers: symbols !== undefined, windowNs: watchWindowNs }),
  dcos_fc_take: (maps, options) => assembleTake(maps, "container", options),
  dcos_fc_learn: (maps) => assembleLearn(maps, "plain"),
  dcos_fc_take_w: (maps, options) => assembleTake(maps, "uplink", options),
  dcos_fc_learn_w: (maps) => assembleLearn(maps, "wire"),
  dcos_fc_take_t: (maps, options) => assembleTake(maps, "tunnel", options),
} as const satisfies Record<string, (maps: MapDescriptors, options: DatapathOptions) => Uint8Array>;

type ProgramName = keyof typeof PROGRAMS;

const ROLES: Readonly<Record<LinkRole, Readonly<Record<Direction, ProgramName>>>> = {
  tunnel: { ingress: "dcos_fc_take_t", egress: "dcos_fc_watch" },
  container: { ingress: "dcos_fc_take", egress: "dcos_fc_learn" },
  uplink: { ingress: "dcos_fc_take_w", egress: "dcos_fc_learn_w" },
};

/** The flow cache in a real kernel. Each map and program is created when it is first needed. */
export class BpfDatapath implements Datapath {
  readonly #kernel: Kernel;
  readonly #maps = new Map<MapName, BpfMap>();
  readonly #programs = new Map<ProgramName, LoadedProgram>();
  readonly #events: RingReader;
  readonly #options: DatapathOptions;
  readonly #tunnels = new Map<number, Link>();
  readonly shortcut = new ShortcutMaps((name) => this.#map(name));
  /** Without the shortcut, the tunnel's take program waits for the first uplink, because it needs the flow maps. */
  #takesFromTunnel: boolean;
  #terms: Terms;
  #isClosed = false;

  constructor(kernel: Kernel, options: DatapathOptions = {}) {
    this.#options = options;
    this.#kernel = kernel;
    this.#takesFromTunnel = options.symbols !== undefined;
    this.#terms = { deadlineNs: 0n, leaseNs: toNanoseconds(options.leaseMs ?? LEASE_MS), generation: 1 };
    try {
      this.programsFor("tunnel");
      this.#setTerms({});
      this.#events = new RingReader(this.#map("events"));
    } catch (error) {
      this.#closeDescriptors();
      throw error;
    }
  }

  /** Loads the programs for a role, unless they are loaded already. */
  programsFor(role: LinkRole): LinkPrograms {
    const egress = this.#program(ROLES[role].egress);
    return role === "tunnel" && !this.#takesFromTunnel
      ? { egress }
      : { egress, ingress: this.#program(ROLES[role].ingress) };
  }

  attach(index: number, role: LinkRole): boolean {
    const link = this.#kernel.linkAt(index);
    if (link === undefined) {
      const tried = `attach the flow cache to link ${index}`;
      throw new NetError("not-found", { tried, reason: "the link does not exist", errno: "ENODEV" });
    }
    if (role === "tunnel" && !this.#canBypass(link)) return false;
    if (role === "uplink" && !this.#takesFromTunnel) {
      this.#takesFromTunnel = true;
      this.#updateTunnels();
    }
    const isAttached = attachFilters(this.#kernel, link, this.programsFor(role));
    if (isAttached && role === "tunnel") this.#tunnels.set(index, link);
    return isAttached;
  }

  isAttached(index: number, role: LinkRole): boolean {
    if (!hasFilters(this.#kernel, index, this.programsFor(role))) return false;
    const tunnel = role === "tunnel" ? this.#kernel.linkAt(index) : undefined;
    return tunnel === undefined || this.#canBypass(tunnel);
  }

  canDetachFreely(index: number): boolean {
    return !usesQdisc(this.#kernel, index);
  }

  detach(index: number): void {
    this.#tunnels.delete(index);
    detachFilters(this.#kernel, index);
  }

  insert(id: number, { original, reply }: Connection): void {
    const flows = this.#map(`flows${original.source.family}`);
    const [originalKey, replyKey] = [encodeKey(original), encodeKey(reply)];
    flows.set(originalKey, encodeEntry(id, false, originalKey, invertTuple(reply)));
    try {
      flows.set(replyKey, encodeEntry(id, true, replyKey, invertTuple(original)));
    } catch (error) {
      flows.delete(originalKey);
      throw error;
    }
  }

  delete(connection: Connection): FlowEntry[] {
    const { original, reply } = connection;
    const entries = this.lookup(connection);
    for (const tuple of [original, reply]) this.#maps.get(`flows${tuple.source.family}`)?.delete(encodeKey(tuple));
    return entries;
  }

  lookup({ original, reply }: Connection): FlowEntry[] {
    const clock = this.#readClock();
    return [original, reply].flatMap((tuple) => {
      const entry = this.#maps.get(`flows${tuple.source.family}`)?.get(encodeKey(tuple));
      return entry === undefined ? [] : decodeEntry(entry, clock);
    });
  }

  entries(): FlowEntry[] {
    const clock = this.#readClock();
    return FAMILIES.flatMap((family) => {
      const flows = this.#maps.get(`flows${family}`);
      if (flows === undefined) return [];
      const { values, count } = flows.dump();
      return Array.from({ length: count }, (_, index) => decodeEntry(values.subarray(index * ENTRY.bytes), clock));
    });
  }

  insertPeer(mac: Mac): void {
    const peers = this.#map("peers");
    const entry = encodePeer(readPortRange(this.#kernel) ?? DEFAULT_PORT_RANGE);
    try {
      for (const key of encodePeerKeys(mac)) peers.set(key, entry);
    } catch (error) {
      this.deletePeer(mac);
      throw error;
    }
  }

  deletePeer(mac: Mac): void {
    for (const key of encodePeerKeys(mac)) this.#map("peers").delete(key);
  }

  readPeer(mac: Mac): FlowCacheTraffic {
    const read = (key: Uint8Array) => decodeCounts(this.#map("peers").get(key) ?? new Uint8Array(PEER.bytes));
    const [sentKey, receivedKey] = encodePeerKeys(mac);
    const [sent, received] = [read(sentKey), read(receivedKey)];
    return {
      sentPackets: sent.packets,
      sentBytes: sent.bytes,
      receivedPackets: received.packets,
      receivedBytes: received.bytes,
    };
  }

  waitForEvents(): Promise<void> {
    return this.#events.wait();
  }

  takeEvents(max: number): FlowEvent[] {
    return this.#events.take(max, decodeEvent);
  }

  revoke(): void {
    this.#setTerms({ generation: (this.#terms.generation % 0xffff_ffff) + 1 });
  }

  renew(ms: number): void {
    this.#setTerms({ deadlineNs: readKernelClockNs() + toNanoseconds(ms) });
  }

  close(): void {
    if (this.#isClosed) return;
    try {
      this.#setTerms(STOPPED);
      if (this.#maps.has("terms")) this.shortcut.stop();
    } finally {
      this.#events.close();
      this.#closeDescriptors();
    }
  }

  /** The next check of the tunnel notices a link that has gone. */
  #updateTunnels(): void {
    for (const tunnel of this.#tunnels.values()) {
      ignoreErrno(["ENODEV"], () => attachFilters(this.#kernel, tunnel, this.programsFor("tunnel")));
    }
  }

  /** Peers drop VXLAN over IPv6 without an outer UDP checksum, which the take program cannot produce. */
  #canBypass(tunnel: Link): boolean {
    return tunnel.vxlan?.local?.family !== 6 && !hasForeignTrafficControl(this.#kernel, tunnel);
  }

  #readClock(): LeaseClock {
    return { generation: this.#terms.generation, nowNs: readKernelClockNs() };
  }

  #setTerms(changes: Partial<Terms>): void {
    this.#terms = { ...this.#terms, ...changes };
    writeTerms(this.#map("control"), this.#terms);
  }

  #map(name: MapName): BpfMap {
    if (this.#isClosed) throw new Error("the flow cache is closed");
    return this.#maps.getOrInsertComputed(name, () => BpfMap.create(MAPS[name]));
  }

  #program(name: ProgramName): LoadedProgram {
    const loaded = this.#programs.get(name);
    if (loaded !== undefined) return loaded;
    const instructions = PROGRAMS[name]((map) => this.#map(map).descriptor, this.#options);
    const { symbols } = this.#options;
    const access = symbols && { license: SHORTCUT_LICENSE, module: symbols.module };
    const descriptor = loadProgram({ name, hook: "traffic", instructions, ...access });
    const program = { name, descriptor, id: programInfo(descriptor).id };
    this.#programs.set(name, program);
    return program;
  }

  #closeDescriptors(): void {
    this.#isClosed = true;
    for (const { descriptor } of this.#programs.values()) closeProgram(descriptor);
    for (const map of this.#maps.values()) map.close();
    this.#programs.clear();
    this.#maps.clear();
  }
}

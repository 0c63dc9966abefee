import { BpfMap } from "../../../kernel/bpf/map.ts";
import { closeProgram, loadProgram, programInfo } from "../../../kernel/bpf/program.ts";
import { RingReader } from "../../../kernel/bpf/ring.ts";
import { invertTuple } from "../../../kernel/conntrack/linux.ts";
import type { Kernel, Mac } from "../../../kernel/kernel.ts";
import type { LinkId } from "../../../kernel/links/clsact.ts";
import { DEFAULT_PORT_RANGE, readPortRange } from "../../../kernel/sockets/port-range.ts";
import { FAMILIES, type Family } from "../../../lib/address.ts";
import type { FlowCacheTraffic } from "../report.ts";
import { Terms } from "./control.ts";
import { EdgeTable } from "./edges/table.ts";
import {
  decodeCounts,
  decodeEntry,
  decodeEvent,
  encodeEntry,
  encodeKey,
  encodeLink,
  encodePeer,
  encodePeerKeys,
} from "./entries.ts";
import { attachFilters, hasFilters, type LinkPrograms, type LoadedProgram } from "./filters.ts";
import { ENTRY, MAPS, type MapName, PEER } from "./layout.ts";
import { assembleLearn, type LearnOptions } from "./learn.ts";
import type { CachedLink, Connection, FlowEntry, FlowEvent, LinkRole } from "./model.ts";
import { assembleTake, type TakeOptions } from "./take.ts";

/** The kernel lets only programs with a GPL-compatible license look up routes. It applies to the generated programs. */
const LICENSE = "Dual BSD/GPL";

/** Only tests set options other than `symbols`. */
export interface DatapathOptions extends TakeOptions, LearnOptions {
  readonly leaseMs?: number;
}

/** The programs and maps of the flow cache in one network namespace. Methods throw NetErrors. */
export class Datapath {
  readonly terms: Terms;
  readonly edges: Readonly<Record<Family, EdgeTable>>;
  readonly #kernel: Kernel;
  readonly #options: DatapathOptions;
  readonly #open = new DisposableStack();
  readonly #maps = new Map<MapName, BpfMap>();
  readonly #programs = new Map<LinkRole, LinkPrograms>();
  readonly #events: RingReader;

  /** Throws if the kernel cannot run the programs. Those of other links than ports are loaded on first use. */
  constructor(kernel: Kernel, options: DatapathOptions = {}) {
    this.#options = options;
    this.#kernel = kernel;
    try {
      this.programsFor("port");
      this.terms = new Terms(this.#map("control"), options.leaseMs);
      const openTable = (family: Family) =>
        new EdgeTable(family, this.#map(`edges${family}`), this.#map(`flows${family}`));
      this.edges = { 4: openTable(4), 6: openTable(6) };
      this.#events = this.#open.adopt(new RingReader(this.#map("events")), (reader) => reader.close());
    } catch (error) {
      this.close();
      throw error;
    }
  }

  programsFor(role: LinkRole): LinkPrograms {
    const findMap = (name: MapName): number => this.#map(name).descriptor;
    return this.#programs.getOrInsertComputed(role, () => ({
      ingress: this.#load(`dcos_fc_take_${role[0]}`, assembleTake(findMap, role, this.#options)),
      egress: this.#load(`dcos_fc_learn_${role[0]}`, assembleLearn(findMap, role, this.#options)),
    }));
  }

  /**
   * Adds the programs after all other filters, or replaces them. Returns false and changes nothing if the link has a
   * foreign `ingress` qdisc or a shared filter block.
   */
  attach(link: LinkId, role: LinkRole): boolean {
    return attachFilters(this.#kernel, link, this.programsFor(role));
  }

  isAttached(index: number, role: LinkRole): boolean {
    return hasFilters(this.#kernel, index, this.programsFor(role));
  }

  /** Lets the programs take a link's packets, or ends that. Routes and leases follow after `Terms.revoke`. */
  setLink(index: number, link: CachedLink | undefined): void {
    const key = new Uint8Array(Uint32Array.of(index).buffer);
    if (link === undefined) this.#map("links").delete(key);
    else this.#map("links").set(key, encodeLink(link));
  }

  /** Adds both directions, or neither. `id` is a 32-bit number. Fails with errno E2BIG if the map is full. */
  insert(id: number, { original, reply }: Connection): void {
    const flows = this.#map(`connections${original.source.family}`);
    const [originalKey, replyKey] = [encodeKey(original), encodeKey(reply)];
    flows.set(originalKey, encodeEntry(id, false, originalKey, invertTuple(reply)));
    try {
      flows.set(replyKey, encodeEntry(id, true, replyKey, invertTuple(original)));
    } catch (error) {
      flows.delete(originalKey);
      throw error;
    }
  }

  /** Deletes both directions and returns their final state. */
  delete(connection: Connection): FlowEntry[] {
    const { original, reply } = connection;
    const entries = this.lookup(connection);
    for (const tuple of [original, reply]) this.#map(`connections${tuple.source.family}`).delete(encodeKey(tuple));
    return entries;
  }

  lookup({ original, reply }: Connection): FlowEntry[] {
    return [original, reply].flatMap((tuple) => {
      const entry = this.#map(`connections${tuple.source.family}`).get(encodeKey(tuple));
      return entry === undefined ? [] : decodeEntry(entry);
    });
  }

  entries(): FlowEntry[] {
    return FAMILIES.flatMap((family) => {
      const { values, count } = this.#map(`connections${family}`).dump();
      return Array.from({ length: count }, (_, index) => decodeEntry(values.subarray(index * ENTRY.bytes)));
    });
  }

  /** Adds both directions of the tunnel to a peer, or neither. They are cached only on an attached uplink. */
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

  /** Returns the traffic that has bypassed the VXLAN driver since the insertion. */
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

  /** Resolves when events are queued, or on {@link close}. */
  waitForEvents(): Promise<void> {
    return this.#events.wait();
  }

  /** A full queue drops new events, but {@link FlowEntry.ended} is never lost. */
  takeEvents(max: number): FlowEvent[] {
    return this.#events.take(max, decodeEvent);
  }

  /** Releases the descriptors. Attached programs keep their maps. */
  close(): void {
    this.#open.dispose();
  }

  #map(name: MapName): BpfMap {
    if (this.#open.disposed) throw new Error("the flow cache is closed");
    return this.#maps.getOrInsertComputed(name, () =>
      this.#open.adopt(BpfMap.create(MAPS[name]), (map) => map.close()),
    );
  }

  #load(name: string, instructions: Uint8Array): LoadedProgram {
    const descriptor = this.#open.adopt(
      loadProgram({ name, hook: "traffic", instructions, license: LICENSE }),
      closeProgram,
    );
    return { name, descriptor, id: programInfo(descriptor).id };
  }
}

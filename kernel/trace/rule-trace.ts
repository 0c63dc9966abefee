import type { Cancel } from "../../lib/clock.ts";
import { hasErrno, ignoreErrno } from "../../lib/error.ts";
import { announceTrace } from "../changes.ts";
import type { Kernel } from "../kernel.ts";
import { NETLINK_NETFILTER, Netlink } from "../netlink/netlink.ts";
import { encodeBatchFrame, encodeTableRemoval, TABLE_IS_OWNED } from "../nft/batch.ts";
import { listLegacyTables } from "../nft/legacy-tables.ts";
import { summarizeRuleset } from "./base-chains.ts";
import { TraceDecoder } from "./decoder.ts";
import type { NeighborDrop, Packet, PacketFilter, RuleEvent, SeenEvent } from "./events.ts";
import { listPatterns } from "./headers.ts";
import { decodeTraceMessage } from "./message.ts";
import { NeighborDecoder } from "./neighbor-decoder.ts";
import { readRuleTexts } from "./rule-text.ts";
import {
  ARP_CHECKPOINTS,
  encodeTraceTable,
  listCheckpoints,
  listIngressCheckpoints,
  NAT_CHECKPOINTS,
  type TraceTable,
} from "./table.ts";

/** Bit mask for the NFNLGRP_NFTRACE multicast group (linux/netfilter/nfnetlink.h). */
const TRACE_GROUP = 0x100;
/** Low enough that a flow that reaches the rate limit of the marking rules is always reported as truncated. */
export const MAX_TRACE_EVENTS = 400;
const MAX_MESSAGES = 4000;

export interface TraceResult {
  readonly events: readonly (SeenEvent | RuleEvent)[];
  readonly neighborDrops: readonly NeighborDrop[];
  readonly isTruncated: boolean;
  /** True if the first packet of a tracked connection produces an event at position `nat`. */
  readonly watchesNat: boolean;
}

export interface RuleTraceOptions {
  readonly table: string;
  readonly filter: PacketFilter;
  /**
   * A host's trace includes the bridge family. It also works on kernels without owned tables (before Linux 5.12),
   * because the next agent removes a table that a crash has left on the host.
   */
  readonly isHost: boolean;
}

/**
 * Traces one flow through netfilter in one namespace. The kernel queues the events in the socket until {@link read},
 * and removes the tables if the process dies.
 */
export class RuleTrace {
  readonly #kernel: Kernel;
  readonly #control: Netlink;
  readonly #listener: Netlink;
  readonly #decoder: TraceDecoder;
  readonly #neighbors: NeighborDecoder;
  readonly #tables: TraceTable[] = [];
  readonly #end: Cancel;
  #isClosed = false;
  #isComplete = true;

  /** Throws if the kernel cannot trace, or if the caller lacks the permission. */
  constructor(kernel: Kernel, { table: name, filter, isHost }: RuleTraceOptions) {
    const patterns = listPatterns(filter);
    const legacyTables = kernel.enter(listLegacyTables);
    const { devices, foreignFamilies, hasNat } = kernel.enter(summarizeRuleset);
    const checkpoints = listCheckpoints(legacyTables);
    const withNat = [...checkpoints, ...(hasNat || legacyTables.includes("nat") ? NAT_CHECKPOINTS : [])];
    const ingress = listIngressCheckpoints(devices);
    const links = new Map<number | undefined, string | undefined>();
    const linkName = (index: number | undefined) => {
      if (index !== undefined && !links.has(index)) links.set(index, kernel.linkAt(index)?.name);
      return links.get(index);
    };
    this.#decoder = new TraceDecoder(name, patterns, [...withNat, ...ingress], linkName);
    this.#neighbors = new NeighborDecoder(name, linkName);
    this.#kernel = kernel;
    this.#listener = kernel.enter(() => Netlink.open(NETLINK_NETFILTER, TRACE_GROUP));
    try {
      this.#control = kernel.enter(() => Netlink.open(NETLINK_NETFILTER));
    } catch (error) {
      this.#listener.close();
      throw error;
    }
    this.#end = announceTrace();
    try {
      // Neighbor discovery is traced only where another program can filter it.
      const ndp = filter.family === 6 ? (["ndp"] as const) : [];
      const frames = (family: string) => (foreignFamilies.has(family) ? (["arp", ...ndp] as const) : []);
      const discovery = foreignFamilies.has("inet") || foreignFamilies.has("ip6") ? ndp : [];
      const table = { family: "inet", name, flags: TABLE_IS_OWNED, checkpoints, patterns, discovery } as const;
      if (!this.#tryAdd({ ...table, checkpoints: withNat })) this.#add(isHost ? { ...table, flags: 0 } : table);
      const common = { ...table, flags: this.#tables[0]?.flags ?? TABLE_IS_OWNED };
      if (isHost)
        this.#tryAdd({ ...common, family: "bridge", checkpoints: listCheckpoints([]), discovery: frames("bridge") });
      if (ingress.length > 0)
        this.#tryAdd({ ...common, family: "netdev", checkpoints: ingress, discovery: frames("netdev") });
      if (foreignFamilies.has("arp"))
        this.#tryAdd({ ...common, family: "arp", checkpoints: ARP_CHECKPOINTS, patterns: [], discovery: ["arp"] });
    } catch (error) {
      this.close();
      throw error;
    }
  }

  /** False if the kernel lacks the bridge family. */
  get tracesBridges(): boolean {
    return this.#tables.some(({ family }) => family === "bridge");
  }

  /** Reads and returns all events so far. */
  read(): TraceResult["events"] {
    this.#isComplete &&= this.#listener.readQueued(MAX_MESSAGES, (message) => {
      const decoded = decodeTraceMessage(message);
      if (decoded === undefined) return;
      this.#decoder.take(decoded);
      this.#neighbors.take(decoded);
    });
    return this.#decoder.events;
  }

  /** Returns the selected events that {@link read} has read, and ends the trace. */
  finish(isSelected: (packet: Packet) => boolean): TraceResult {
    try {
      const selected = this.#decoder.events.filter(({ packet }) => isSelected(packet));
      const events = selected.slice(0, MAX_TRACE_EVENTS);
      const { drops } = this.#neighbors;
      const rules = events.filter((event) => event.type === "rule");
      const decisive = rules.filter(({ verdict }) => verdict !== "alter");
      const findText = this.#kernel.enter(() => readRuleTexts([...decisive, ...drops, ...rules]));
      const describe = (event: RuleEvent): RuleEvent => {
        const { family, table, chain, handle } = event;
        const callees = handle === undefined ? this.#kernel.nftables.rules(family, table, chain) : [];
        const hasUfw = callees.some(({ target }) => /^ufw6?-/.test(target ?? ""));
        return { ...event, text: findText(event), ...(hasUfw && { hasUfw }) };
      };
      return {
        events: events.map((event) => (event.type === "rule" ? describe(event) : event)),
        neighborDrops: drops.map((drop) => ({ ...drop, text: findText(drop) })),
        isTruncated: !this.#isComplete || selected.length > MAX_TRACE_EVENTS,
        watchesNat: this.#tables[0]?.checkpoints.some(({ position }) => position === "nat") ?? false,
      };
    } finally {
      this.close();
    }
  }

  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#end();
    try {
      for (const { family, name } of this.#tables) this.#remove(family, name);
    } finally {
      void this.#listener.closeAsync();
      void this.#control.closeAsync();
    }
  }

  #remove(family: string, name: string): void {
    // `nft flush ruleset` removes a table that is not owned.
    ignoreErrno(["ENOENT"], () => this.#control.transaction([encodeTableRemoval(family, name)], encodeBatchFrame()));
  }

  #add(table: TraceTable): void {
    this.#control.transaction(encodeTraceTable(table), encodeBatchFrame());
    this.#tables.push(table);
  }

  /** Returns false if the kernel lacks the table's family or flags. */
  #tryAdd(table: TraceTable): boolean {
    try {
      this.#add(table);
      return true;
    } catch (error) {
      if (!["EOPNOTSUPP", "EINVAL", "ENOENT", "EAFNOSUPPORT"].some((errno) => hasErrno(error, errno))) throw error;
      this.#control.drain();
      return false;
    }
  }
}

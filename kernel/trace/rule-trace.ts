import { hasErrno } from "../../lib/error.ts";
import { linuxFiles } from "../file.ts";
import type { Kernel } from "../kernel.ts";
import { NETLINK_NETFILTER, Netlink } from "../netlink.ts";
import { encodeBatchFrame, encodeTableRemoval, TABLE_IS_OWNED } from "../nft/batch.ts";
import { NftListing } from "../nft/listing.ts";
import { threadPath } from "../thread.ts";
import { TraceDecoder } from "./decoder.ts";
import { isOwnTable, type Packet, type PacketFilter, type RuleEvent, type SeenEvent } from "./events.ts";
import { listPatterns } from "./headers.ts";
import { listFilteredDevices } from "./ingress.ts";
import { encodeTraceTable, listCheckpoints, listIngressCheckpoints, type TraceTable } from "./table.ts";

/** Bit mask for the NFNLGRP_NFTRACE multicast group (linux/netfilter/nfnetlink.h). */
const TRACE_GROUP = 0x100;
/** Low enough that a flow that reaches the rate limit of the marking rules is always reported as truncated. */
export const MAX_TRACE_EVENTS = 400;
const MAX_MESSAGES = 4000;
/** Listing a chain blocks the event loop. */
const MAX_LISTED_CHAINS = 4;

export interface TraceResult {
  readonly events: readonly (SeenEvent | RuleEvent)[];
  readonly isTruncated: boolean;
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
  readonly #tables: TraceTable[] = [];
  #isClosed = false;
  #isComplete = true;

  /** Throws if the kernel cannot trace, or if the caller lacks the permission. */
  constructor(kernel: Kernel, { table: name, filter, isHost }: RuleTraceOptions) {
    const patterns = listPatterns(filter);
    const checkpoints = listCheckpoints(kernel.enter(listLegacyTables));
    const links = new Map<number, string | undefined>();
    const ingress = listIngressCheckpoints(isHost ? kernel.enter(listFilteredDevices) : []);
    this.#decoder = new TraceDecoder(name, patterns, [...checkpoints, ...ingress], (index) => {
      if (!links.has(index)) links.set(index, kernel.linkAt(index)?.name);
      return links.get(index);
    });
    this.#kernel = kernel;
    this.#listener = kernel.enter(() => Netlink.open(NETLINK_NETFILTER, TRACE_GROUP));
    try {
      this.#control = kernel.enter(() => Netlink.open(NETLINK_NETFILTER));
    } catch (error) {
      this.#listener.close();
      throw error;
    }
    try {
      const table = { family: "inet", name, flags: TABLE_IS_OWNED, checkpoints, patterns } as const;
      if (!isHost) this.#add(table);
      else if (!this.#tryAdd(table)) this.#add({ ...table, flags: 0 });
      const flags = this.#tables[0]?.flags ?? TABLE_IS_OWNED;
      if (isHost) this.#tryAdd({ ...table, family: "bridge", flags, checkpoints: listCheckpoints([]) });
      if (ingress.length > 0) this.#tryAdd({ ...table, family: "netdev", flags, checkpoints: ingress });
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
    this.#isComplete &&= this.#listener.readQueued(MAX_MESSAGES, (message) => this.#decoder.take(message));
    return this.#decoder.events;
  }

  /** Returns the selected events that {@link read} has read, and ends the trace. */
  finish(isSelected: (packet: Packet) => boolean): TraceResult {
    try {
      const events = this.#decoder.events.filter(({ packet }) => isSelected(packet));
      return {
        events: this.#kernel.enter(() => addRuleTexts(events.slice(0, MAX_TRACE_EVENTS))),
        isTruncated: !this.#isComplete || events.length > MAX_TRACE_EVENTS,
      };
    } finally {
      this.close();
    }
  }

  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    try {
      for (const { family, name } of this.#tables) this.#remove(family, name);
    } finally {
      void this.#listener.closeAsync();
      void this.#control.closeAsync();
    }
  }

  #remove(family: string, name: string): void {
    try {
      this.#control.transaction([encodeTableRemoval(family, name)], encodeBatchFrame());
    } catch (error) {
      // `nft flush ruleset` removes a table that is not owned.
      if (!hasErrno(error, "ENOENT")) throw error;
    }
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

/** Lists the iptables-legacy tables that are in use in the calling thread's namespace. */
function listLegacyTables(): string[] {
  return ["ip", "ip6"].flatMap((family) => readLegacyTables(`net/${family}_tables_names`));
}

function readLegacyTables(entry: string): string[] {
  return new TextDecoder().decode(linuxFiles.read(threadPath(entry))).split("\n");
}

/** The trace identifies a rule only by its handle. */
function addRuleTexts(events: TraceResult["events"]): TraceResult["events"] {
  const chainOf = ({ family, table, chain }: RuleEvent) => `${family} ${table} ${chain}`;
  const rules = events.filter((event): event is RuleEvent => event.type === "rule" && event.handle !== undefined);
  // The names become part of a command. A container can choose any name for its own chains.
  const chains = [...new Set(rules.filter(needsText).map(chainOf))].filter((name) => /^\w+( [\w./-]+){2}$/.test(name));
  if (chains.length === 0) return events;
  const listing = NftListing.open();
  try {
    const texts = new Map(chains.slice(0, MAX_LISTED_CHAINS).map((name) => [name, listing.text(`chain ${name}`)]));
    return events.map((event) =>
      event.type === "rule" ? { ...event, text: findRule(texts.get(chainOf(event)) ?? "", event.handle) } : event,
    );
  } finally {
    listing.close();
  }
}

/** The tables of dcos-net can have large sets, which libnftables would read in full. */
function needsText({ table }: RuleEvent): boolean {
  return !isOwnTable(table);
}

function findRule(listing: string, handle: number | undefined): string | undefined {
  const suffix = ` # handle ${handle}`;
  const line = listing.split("\n").find((each) => each.endsWith(suffix) && !each.endsWith(`{${suffix}`));
  return line
    ?.slice(0, -suffix.length)
    .replace(/\bcounter packets \d+ bytes \d+ ?/, "")
    .trim();
}

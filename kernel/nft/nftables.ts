import type { Request } from "../netlink/netlink.ts";

/** Converts to a line of nft(8) syntax. Features get their commands from kernel/packet-path/rules/. */
export type NftCommand = string | { readonly isDirect: boolean; toString(): string };

/** A command that needs no libnftables. */
export interface DirectNftCommand {
  readonly isDirect: true;
  toRequest(): Request;
}

/** Access to nftables in one namespace. */
export interface Nftables {
  /**
   * Runs commands as one atomic transaction. Throws a NetError with nft's message and the errno name, if known: EEXIST
   * for creating an existing object, ENOENT for deleting a missing object, or EBUSY for an object in use.
   */
  run(commands: readonly NftCommand[]): void;
  /**
   * Runs encoded requests as one transaction. From the first call on, all methods share one socket, so all of them can
   * change a table that this socket owns.
   */
  transaction(requests: readonly Request[]): void;
  /**
   * Blocks for some milliseconds, until no packet is still inside the rules from before the last transaction. Returns
   * at once before Linux 4.3, and with `nohz_full`.
   */
  waitForPackets(): void;
  /** Lists the elements of a set or map. Returns undefined if the table or set is missing. */
  elements(family: string, table: string, set: string): NftElement[] | undefined;
  /** Unlike `chains`, takes the same time however many chains the host has. */
  hasTable(family: string, table: string): boolean;
  /**
   * Lists a table's chain names, or returns undefined if the table is missing. The cost is independent of set sizes.
   */
  chains(family: string, table: string): string[] | undefined;
  /**
   * Names a chain with a rule that tells new packets from untracked ones, in another program's table that filters the
   * host's own packets.
   */
  findNewStateRule(isOwnTable: (name: string) => boolean): string | undefined;
  /** Returns the output of `nft list table`, or undefined if the table is missing. */
  table(family: string, table: string): string | undefined;
  /**
   * Atomically creates and deletes raw elements, without the cost of parsing nft syntax. Throws a NetError with EEXIST
   * for an existing element, or ENOENT for a missing element or set.
   */
  changeElements(family: string, table: string, changes: readonly NftElementsChange[]): void;
  /** Lists raw elements without duplicates. Returns undefined if the table or set is missing. */
  rawElements(family: string, table: string, set: string): NftRawElement[] | undefined;
  /** Like `rawElements`, but does not block. If the set changes meanwhile, elements can be missing or repeated. */
  rawElementsAsync(family: string, table: string, set: string): Promise<NftRawElement[] | undefined>;
  /** Watches a table, which need not exist yet. */
  watch(family: string, table: string): NftWatch;
  /**
   * Returns the ruleset generation, which every transaction in the namespace increments. Set elements added by traffic
   * do not change the generation.
   */
  generation(): number;
  /** Returns a table's structure, or undefined if the table is missing. The cost is independent of set sizes. */
  outline(family: string, table: string): NftOutline | undefined;
  /** Summarizes a table without its set elements, or returns undefined if the table is missing. */
  digest(family: string, table: string): NftDigest | undefined;
  /**
   * Returns the requests that create a table's chains, sets, elements and rules again, with their counters. Named
   * objects, such as quotas, are left out. A missing table has no contents.
   */
  copyContents(family: string, table: string): Request[];
  /** Lists a chain's rules in order. Returns an empty array if the table or chain is missing. */
  rules(family: string, table: string, chain: string): NftRule[];
}

/** Properties available for any rule, including rules created by iptables. */
export interface NftRule {
  /** The handle for `delete rule`. */
  readonly handle: number;
  /** The nft comment or the text of the iptables `comment` match. */
  readonly comment: string | undefined;
  /** The target chain of a `jump` or `goto`. */
  readonly target: string | undefined;
}

/** Tracks changes to a table from the moment it is opened. */
export interface NftWatch {
  /**
   * Returns the generations in which any process modified the table since the last call, or undefined if notifications
   * were lost. Set elements added by traffic are not reported.
   */
  changed(): readonly number[] | undefined;
  close(): void;
}

/** Elements of one set or map to create or to delete. */
export interface NftElementsChange {
  readonly do: "create" | "delete";
  readonly set: string;
  /** Deletions need only the key. */
  readonly elements: readonly NftRawElement[];
}

/**
 * A hex-encoded element in the kernel's format. Each field of a concatenation is padded to a multiple of four bytes.
 * Addresses and ports use network byte order, and other integers use host byte order.
 */
export interface NftRawElement {
  readonly key: string;
  /** The value of a map element. */
  readonly data?: string;
  /** At most 125 bytes. */
  readonly comment?: string;
  /** The packet count, if the set has counters. */
  readonly packets?: number;
  /** The time until the element expires, if the set has a timeout. */
  readonly expiresMs?: number;
}

/** A table without the elements of its sets. */
export interface NftOutline {
  /** True if the entire table is disabled. */
  readonly dormant: boolean;
  readonly chains: readonly {
    readonly name: string;
    /** True if the chain's policy is drop. */
    readonly dropping: boolean;
    /** Set by `ManagedTable.inspect` if the rules differ from those that had the same comments before. */
    readonly isAltered?: boolean;
    /** Each rule's comment, in rule order. */
    readonly rules: readonly (string | undefined)[];
  }[];
  readonly sets: readonly string[];
}

/** Opaque values that change when a program changes a table, but not when packets pass through it. */
export interface NftDigest {
  /** Covers the identity and flags of the table and its sets, and the hooks and policies of its chains. */
  readonly frame: string;
  /** Covers the rules of each chain that has any. */
  readonly rules: ReadonlyMap<string, string>;
  /** Distinguish the table and each chain from earlier ones of the same name. */
  readonly tableHandle: string;
  readonly chainHandles: ReadonlyMap<string, string>;
  /** The named sets whose elements neither expire nor come from packets. */
  readonly staticSets: readonly string[];
}

/** An element in nft's text form. */
export interface NftElement {
  /** One string per field of the key. */
  readonly key: readonly string[];
  /** One string per field of a map's value, or a verdict such as `goto chain`. Empty for a set. */
  readonly data: readonly string[];
  readonly comment: string | undefined;
}

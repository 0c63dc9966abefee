import type { Nftables, NftElement } from "../kernel/nft/nftables.ts";
import type { Hook } from "../kernel/packet-path/hooks.ts";
import {
  addChain,
  addTable,
  buildChain,
  deleteChain,
  deleteTable,
  formatRule,
  refillChain,
} from "../kernel/packet-path/rules/commands.ts";
import { addDirectSet, changeElement, type DirectSet } from "../kernel/packet-path/rules/sets.ts";
import type { Command, Rule } from "../kernel/packet-path/rules/syntax.ts";
import { NetError } from "../lib/error.ts";
import { networkComment, type Owner, ownerComment } from "./owner.ts";

/**
 * A managed nftables table. The table has a fixed number of rules, which look up packets in sets and maps, so packet
 * processing and updates do not slow down as containers are added. The table is created with its first element and
 * deleted when its last element is removed.
 */
export interface FirewallTable {
  readonly family: "ip" | "ip6" | "bridge";
  readonly name: string;
  readonly sets: readonly FirewallSet[];
  /** A chain may jump only to chains listed before it. Most plugin calls do not need the chains. */
  readonly listChains: () => readonly (FirewallChain & { readonly hook?: Hook })[];
  /** Describes an element for messages, for example `host port 8080/tcp`. */
  readonly describe: (element: FirewallElement) => string;
}

/** A set or map whose elements belong to containers. */
export interface FirewallSet extends DirectSet {
  /**
   * The set can have elements only while the table has a chain whose name starts with this prefix. Without such
   * a chain, `readTable` skips the set.
   */
  readonly requiredChainPrefix?: string;
}

/**
 * A chain that is the `goto` target of elements in a verdict map. Containers with identical rules share one chain,
 * which is deleted when no element refers to it any more.
 */
export interface FirewallChain {
  /** The part after the last dot must contain `-`, so that the name cannot be mistaken for a revision marker. */
  readonly name: string;
  /**
   * Identifies the current version of the rules, for a chain whose rules can change. The revision is stored in the
   * kernel as an empty marker chain named `name.revision`.
   */
  readonly revision?: string;
  readonly rules: readonly Rule[];
}

/** A chain as a record stores it, with its rules in nft syntax. */
export interface RecordedChain extends Omit<FirewallChain, "rules"> {
  readonly rules: readonly string[];
}

export function recordChain({ name, revision, rules }: FirewallChain): RecordedChain {
  return { name, ...(revision !== undefined && { revision }), rules: rules.map(formatRule) };
}

/** A set or map element in nft syntax. Verdicts have the form `goto chain`. */
export interface FirewallElement {
  readonly set: string;
  readonly key: readonly string[];
  readonly data: readonly string[];
}

/** An element with its comment, which identifies the container that owns the element. */
export type OwnedElement = FirewallElement & Pick<NftElement, "comment">;

/** One container's chains and elements in one table. */
export interface FirewallEntry {
  readonly table: FirewallTable;
  readonly owner: Owner;
  readonly chains: readonly FirewallChain[];
  readonly elements: readonly FirewallElement[];
  /**
   * The container's addresses. An address belongs to only one container at a time, so if another owner's element
   * contains one of these addresses, that element is stale.
   */
  readonly addresses: readonly string[];
  /**
   * Patterns for existing elements that conflict with this entry although their keys differ from the entry's keys. An
   * element matches if it is in `set` and its key ends in `suffix`. For example, a host port that is published on all
   * addresses conflicts with the same port on one specific address.
   */
  readonly conflicts: readonly { readonly set: string; readonly suffix: readonly string[] }[];
}

/**
 * Returns the commands that add an entry. `existingChains` is undefined if the table is missing. The transaction fails
 * with EEXIST if another container holds one of the keys.
 */
export function buildAddCommands(entry: FirewallEntry, existingChains: readonly string[] | undefined): Command[] {
  const { table } = entry;
  const comment = ownerComment(entry.owner);
  return [
    ...(existingChains === undefined ? buildTableCommands(table) : []),
    ...entry.chains.flatMap((chain) => buildChainCommands(table, chain, existingChains ?? [])),
    ...entry.elements.map((element) => buildElementCommand(table, element, comment)),
  ];
}

/**
 * Returns the commands that replace a table, which need not exist. If there are no elements, the commands only delete
 * the table.
 */
export function buildRebuildCommands(
  table: FirewallTable,
  chains: readonly FirewallChain[],
  elements: readonly OwnedElement[],
): Command[] {
  const removal = [addTable(table), deleteTable(table)];
  if (elements.length === 0) return removal;
  return [
    ...removal,
    ...buildTableCommands(table),
    ...chains.flatMap((chain) => buildChainCommands(table, chain, [])),
    ...elements.map((element) => buildElementCommand(table, element, element.comment ?? "")),
  ];
}

function buildElementCommand(table: FirewallTable, { set, key, data }: FirewallElement, comment: string): Command {
  return changeElement("create", table, findSet(table, set), { key, data, comment });
}

function findSet(table: FirewallTable, name: string): FirewallSet {
  const set = table.sets.find((each) => each.name === name);
  if (set !== undefined) return set;
  throw new NetError("invalid", { tried: `change table ${tableRef(table)}`, reason: `the table has no set ${name}` });
}

/** Selects elements or records by their owner comment. */
export type OwnerFilter = (owned: OwnedElement | Pick<OwnedElement, "comment">) => boolean;

export interface Removal {
  readonly commands: readonly Command[];
  /** The remaining chains, or undefined if the table is deleted. */
  readonly remainingChains: readonly string[] | undefined;
}

/**
 * Plans the removal of elements that match `isGone` and of chains that become unused. Deletes the table if no elements
 * remain.
 */
export function planRemoval(
  table: FirewallTable,
  existingElements: readonly OwnedElement[],
  existingChains: readonly string[],
  isGone: (element: OwnedElement) => boolean,
): Removal {
  const removed = existingElements.filter(isGone);
  if (removed.length === existingElements.length) return { commands: [deleteTable(table)], remainingChains: undefined };
  const used = new Set(existingElements.filter((element) => !isGone(element)).flatMap(elementTarget));
  const orphans = new Set(removed.flatMap(elementTarget).filter((chain) => !used.has(chain)));
  const isOrphan = (chain: string) => orphans.has(chain) || [...orphans].some((orphan) => isRevisionOf(chain, orphan));
  return {
    commands: [
      ...removed.map(({ set, key }) => changeElement("delete", table, findSet(table, set), { key })),
      ...existingChains.filter(isOrphan).map((chain) => deleteChain(table, chain)),
    ],
    remainingChains: existingChains.filter((chain) => !isOrphan(chain)),
  };
}

/** Returns a predicate that matches the elements of `owner`. */
export function belongsTo(owner: Owner): OwnerFilter {
  const comment = ownerComment(owner);
  return (element) => element.comment === comment;
}

/** Returns a predicate that matches elements on `network` whose owner is not in `valid`. */
export function staleOwnerFilter(network: string, valid: readonly Omit<Owner, "network">[]): OwnerFilter {
  const commentPrefix = networkComment(network);
  const comments = new Set(valid.map(({ containerId, ifname }) => ownerComment({ network, containerId, ifname })));
  return ({ comment }) => comment?.startsWith(commentPrefix) === true && !comments.has(comment);
}

/** Returns `family name`, for messages. */
export function tableRef(table: FirewallTable): string {
  return `${table.family} ${table.name}`;
}

function buildTableCommands(table: FirewallTable): Command[] {
  return [
    addTable(table),
    ...table.sets.map((set) => addDirectSet(table, set)),
    ...table.listChains().flatMap(({ name, hook, rules }) => buildChain(table, name, rules, hook)),
  ];
}

function buildChainCommands(table: FirewallTable, chain: FirewallChain, existingChains: readonly string[]): Command[] {
  const { name, rules } = chain;
  const marker = chainMarker(chain);
  if (existingChains.includes(name) && existingChains.includes(marker)) return [];
  return [
    addChain(table, name),
    ...refillChain(table, name, rules),
    ...existingChains.filter((other) => isRevisionOf(other, name)).map((other) => deleteChain(table, other)),
    ...(marker === name ? [] : [addChain(table, marker)]),
  ];
}

/**
 * Returns the name of the marker chain, which exists only if the kernel has this revision of the rules. A chain without
 * a revision is its own marker.
 */
export function chainMarker({ name, revision }: FirewallChain | RecordedChain): string {
  return revision === undefined ? name : `${name}.${revision}`;
}

/**
 * Returns true if `chain` is a revision marker of the chain `name`, that is, `name.revision`. A revision never contains
 * `-`, which distinguishes a marker from another chain whose name starts with `name.`.
 */
export function isRevisionOf(chain: string, name: string): boolean {
  return chain.startsWith(`${name}.`) && !chain.includes("-", name.length);
}

/** Returns the chain that the element jumps to, if any. */
export function elementTarget(element: FirewallElement): string[] {
  const [verdict = ""] = element.data;
  return verdict.startsWith("goto ") ? [verdict.slice("goto ".length)] : [];
}

/** Identifies an element by its set, key and value. */
export function elementIdentity({ set, key, data }: FirewallElement): string {
  return [set, ...key, ":", ...data].join(" ");
}

/** Reads all elements of a table. */
export function readTable(nft: Nftables, table: FirewallTable, existingChains: readonly string[]): OwnedElement[] {
  const { family, name, sets } = table;
  return sets
    .filter(
      ({ requiredChainPrefix }) =>
        requiredChainPrefix === undefined || existingChains.some((chain) => chain.startsWith(requiredChainPrefix)),
    )
    .flatMap((set) => (nft.elements(family, name, set.name) ?? []).map((element) => ({ ...element, set: set.name })));
}

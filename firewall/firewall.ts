import type { Kernel } from "../kernel/kernel.ts";
import type { Nftables } from "../kernel/nft/nftables.ts";
import { hasErrno, NetError } from "../lib/error.ts";
import type { Files } from "../lib/files.ts";
import {
  belongsTo,
  buildAddCommands,
  type FirewallElement,
  type FirewallEntry,
  type FirewallTable,
  type HeldElement,
  isStale,
  planRemoval,
  tableRef,
} from "./commands.ts";
import { createStaleHolderCheck } from "./holder.ts";
import { withFirewallLock } from "./lock.ts";
import { describeHolder, isSameContainer, type Owner, ownerComment } from "./owner.ts";

/**
 * Adds the entries, at most one per table, in a single transaction. Throws `conflict` without changes if another
 * container holds a key. Replaces stale elements left by the same owner, by a previous holder of its addresses, or by a
 * container that disappeared without DEL.
 */
export function addFirewall(kernel: Kernel, files: Files, entries: readonly FirewallEntry[]): void {
  if (entries.length === 0) return;
  withFirewallLock(files, () => {
    const nft = kernel.nftables;
    try {
      nft.run(
        entries.flatMap((entry) =>
          hasConflicts(nft, entry) ? buildReplaceCommands(kernel, entry) : buildCreateCommands(nft, entry),
        ),
      );
    } catch (error) {
      if (!hasErrno(error, "EEXIST")) throw error;
      nft.run(entries.flatMap((entry) => buildReplaceCommands(kernel, entry)));
    }
  });
}

/** Removes and returns the owner's elements, if any. */
export function removeFirewall(
  kernel: Kernel,
  files: Files,
  tables: readonly FirewallTable[],
  owner: Owner,
): HeldElement[] {
  return removeWhere(kernel.nftables, files, tables, belongsTo(owner));
}

/** Removes and returns the elements on `network` whose owner is not in `valid`. */
export function gcFirewall(
  kernel: Kernel,
  files: Files,
  tables: readonly FirewallTable[],
  network: string,
  valid: readonly Omit<Owner, "network">[],
): HeldElement[] {
  return removeWhere(kernel.nftables, files, tables, isStale(network, valid));
}

/** Throws `not-found` for the first chain or element that is missing or has another owner. */
export function checkFirewall(kernel: Kernel, entries: readonly FirewallEntry[]): void {
  for (const entry of entries) {
    const { table, owner, chains } = entry;
    const present = kernel.nftables.chains(table.family, table.name) ?? [];
    const missingChain = [...table.chains, ...chains].find(({ name }) => !present.includes(name));
    if (missingChain !== undefined) throw missingEntryError(entry, `chain ${missingChain.name}`);
    const held = readTable(kernel.nftables, table, present);
    const [ownElements, others] = partition(held, belongsTo(owner));
    const own = new Set(ownElements.map(identityOf));
    const onOtherNetworks = others.filter(({ comment }) => isSameContainer(comment, ownerComment(owner)));
    const absent = omitElements(entry, onOtherNetworks).elements.find((element) => !own.has(identityOf(element)));
    if (absent !== undefined) throw missingEntryError(entry, table.describe(absent));
  }
}

function identityOf({ set, key, data }: Omit<HeldElement, "comment">): string {
  return [set, ...key, ":", ...data].join(" ");
}

function missingEntryError({ table, owner }: FirewallEntry, what: string): NetError {
  return new NetError("not-found", {
    tried: `find the firewall entries of ${describeHolder(ownerComment(owner))}`,
    said: `table ${tableRef(table)} lacks ${what}`,
    remedy: "restart the container to recreate its firewall entries",
  });
}

/** Returns the commands for the common case in which all keys are free. */
function buildCreateCommands(nft: Nftables, entry: FirewallEntry): string[] {
  return buildAddCommands(entry, nft.chains(entry.table.family, entry.table.name));
}

function hasConflicts(nft: Nftables, { table, conflicts }: FirewallEntry): boolean {
  return [...new Set(conflicts.map(({ set }) => set))].some((set) => {
    const held = nft.elements(table.family, table.name, set) ?? [];
    return held.some(({ key }) => conflicts.some((conflict) => conflict.set === set && endsWith(key, conflict.suffix)));
  });
}

/** Returns commands that also remove stale elements. Throws `conflict` if a conflicting owner may still be running. */
function buildReplaceCommands(kernel: Kernel, entry: FirewallEntry): readonly string[] {
  const { table, owner, addresses } = entry;
  const nft = kernel.nftables;
  const present = nft.chains(table.family, table.name);
  if (present === undefined) return buildAddCommands(entry, undefined);
  const held = readTable(nft, table, present);
  const reused = held.filter(({ key, data }) => [...key, ...data].some((field) => addresses.includes(field)));
  const staleOwners = new Set([ownerComment(owner), ...reused.map(({ comment }) => comment)]);
  const isGone = createStaleHolderCheck(kernel, held);
  const others = findConflictingElements(entry, held).filter(({ comment }) => !staleOwners.has(comment));
  const [kept, conflicts] = partition(others, ({ comment }) => isSameContainer(comment, ownerComment(owner)));
  for (const holder of conflicts) {
    if (!isGone(holder.comment)) throw conflictError(entry, holder);
    staleOwners.add(holder.comment);
  }
  const wanted = kept.length === 0 ? entry : omitElements(entry, kept);
  const hasStaleOwner = ({ comment }: HeldElement) => staleOwners.has(comment);
  if (!held.some(hasStaleOwner)) return buildAddCommands(wanted, present);
  const cleared = planRemoval(table, held, present, hasStaleOwner);
  return [...cleared.commands, ...buildAddCommands(wanted, cleared.left)];
}

/**
 * Omits the elements whose keys are already in `kept`. A container on two networks requests its host ports on both, and
 * the ports must remain forwarded to the first network.
 */
function omitElements(entry: FirewallEntry, kept: readonly HeldElement[]): FirewallEntry {
  const isKept = ({ key }: FirewallElement) => kept.some((held) => endsWith(held.key, key) || endsWith(key, held.key));
  const elements = entry.elements.filter((element) => !isKept(element));
  return { ...entry, elements, chains: elements.length === 0 ? [] : entry.chains };
}

function partition<T>(all: readonly T[], isFirst: (one: T) => boolean): [T[], T[]] {
  return [all.filter(isFirst), all.filter((one) => !isFirst(one))];
}

/** Returns the elements that conflict with the entry. */
function findConflictingElements({ elements, conflicts }: FirewallEntry, held: readonly HeldElement[]): HeldElement[] {
  const wanted = [...elements.map(({ set, key }) => ({ set, suffix: key })), ...conflicts];
  return held.filter((element) =>
    wanted.some(({ set, suffix }) => set === element.set && endsWith(element.key, suffix)),
  );
}

function conflictError({ table, owner }: FirewallEntry, holder: HeldElement): NetError {
  return new NetError("conflict", {
    tried: `assign ${table.describe(holder)} to ${describeHolder(ownerComment(owner))}`,
    said: `${describeHolder(holder.comment)} holds it`,
    remedy: "stop that container or choose another port or address; if the container is gone, run CNI DEL or GC for it",
  });
}

function endsWith(key: readonly string[], suffix: readonly string[]): boolean {
  const start = key.length - suffix.length;
  return start >= 0 && suffix.every((field, index) => key[start + index] === field);
}

function removeWhere(
  nft: Nftables,
  files: Files,
  tables: readonly FirewallTable[],
  isGone: (element: HeldElement) => boolean,
): HeldElement[] {
  if (tables.every(({ family, name }) => nft.chains(family, name) === undefined)) return [];
  return withFirewallLock(files, () => {
    const removed: HeldElement[] = [];
    const commands = tables.flatMap((table) => {
      const present = nft.chains(table.family, table.name);
      if (present === undefined) return [];
      const held = readTable(nft, table, present);
      const gone = held.filter(isGone);
      removed.push(...gone);
      return gone.length === 0 ? [] : planRemoval(table, held, present, isGone).commands;
    });
    nft.run(commands);
    return removed;
  });
}

function readTable(nft: Nftables, table: FirewallTable, present: readonly string[]): HeldElement[] {
  const { family, name, sets } = table;
  return sets
    .filter(({ onlyWith }) => onlyWith === undefined || present.some((chain) => chain.startsWith(onlyWith)))
    .flatMap((set) => (nft.elements(family, name, set.name) ?? []).map((element) => ({ ...element, set: set.name })));
}

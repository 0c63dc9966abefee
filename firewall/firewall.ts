import type { Kernel } from "../kernel/kernel.ts";
import type { Nftables } from "../kernel/nft/nftables.ts";
import { applyCommands } from "../kernel/packet-path/rules/commands.ts";
import type { Command } from "../kernel/packet-path/rules/syntax.ts";
import { hasErrno, NetError } from "../lib/error.ts";
import type { Files } from "../lib/storage/files.ts";
import {
  belongsTo,
  buildAddCommands,
  chainMarker,
  elementIdentity,
  type FirewallElement,
  type FirewallEntry,
  type FirewallTable,
  type OwnedElement,
  type OwnerFilter,
  planRemoval,
  readTable,
  recordChain,
  staleOwnerFilter,
  tableRef,
} from "./commands.ts";
import { flushFlowsAfterRestore } from "./flows.ts";
import { Holders } from "./holder.ts";
import { withFirewallLock } from "./lock.ts";
import {
  describeHolder,
  isCanaryOwner,
  isDockerOwner,
  isOwnerComment,
  isSameContainer,
  type Owner,
  ownerComment,
} from "./owner.ts";
import { FirewallRecords, recordEntry } from "./records.ts";

/**
 * Adds the entries, at most one per table, in a single transaction. If another container holds one of the keys, throws
 * `conflict` and changes nothing. Replaces stale elements left by the same owner, by a previous holder of its
 * addresses, or by a container that disappeared without DEL. Records the entries, so that they can be restored after a
 * ruleset flush. Returns the comments of the other owners whose elements were replaced.
 */
export function addFirewall(kernel: Kernel, files: Files, entries: readonly FirewallEntry[]): string[] {
  if (entries.length === 0) return [];
  return withFirewallLock(files, () => {
    const nft = kernel.nftables;
    const records = new FirewallRecords(kernel, files);
    const planAddition = (entry: FirewallEntry): Addition => {
      const existingChains = nft.chains(entry.table.family, entry.table.name);
      if (existingChains === undefined && records.owners(entry.table).length > 0)
        return planAfterRestore(kernel, records, entry);
      if (hasConflicts(nft, entry)) return planReplacement(kernel, entry);
      return { entry, existingChains, commands: buildAddCommands(entry, existingChains), replacedOwners: [] };
    };
    try {
      return commit(nft, records, entries.map(planAddition));
    } catch (error) {
      const isDamaged = hasErrno(error, "ENOENT");
      if (!isDamaged && !hasErrno(error, "EEXIST")) throw error;
      const replan = (entry: FirewallEntry) =>
        isDamaged ? planAfterRestore(kernel, records, entry) : planReplacement(kernel, entry);
      return commit(nft, records, entries.map(replan));
    }
  });
}

/** The planned change to one table. */
interface Addition {
  readonly entry: FirewallEntry;
  /** The chains that exist before the change, or undefined if the table is missing. */
  readonly existingChains: readonly string[] | undefined;
  readonly commands: readonly Command[];
  /** The owner comments of the stale elements that the commands remove. */
  readonly replacedOwners: readonly string[];
}

/**
 * Applies the additions to the kernel, and then writes the records. If the process is killed between these steps, the
 * agent later creates the missing records from the kernel's rules.
 */
function commit(nft: Nftables, records: FirewallRecords, additions: readonly Addition[]): string[] {
  applyCommands(
    nft,
    additions.flatMap(({ commands }) => commands),
  );
  for (const { entry, existingChains, replacedOwners } of additions) {
    for (const owner of replacedOwners) records.remove(entry.table, owner);
    for (const chain of entry.chains) {
      if (chain.revision !== undefined && existingChains?.includes(chainMarker(chain)) === false)
        records.reviseChain(entry.table, recordChain(chain));
    }
    if (entry.elements.length > 0) records.write(entry.table, ownerComment(entry.owner), recordEntry(entry));
  }
  return additions.flatMap(({ entry, replacedOwners }) =>
    replacedOwners.filter((owner) => owner !== ownerComment(entry.owner)),
  );
}

/**
 * Restores a flushed or damaged table, and then plans the addition. Without the restore, the new container could take a
 * running container's host port.
 */
function planAfterRestore(kernel: Kernel, records: FirewallRecords, entry: FirewallEntry): Addition {
  // Few calls restore a table, so the plugins do not load this code at start-up.
  const { restoreTable } = require("./restore.ts") as typeof import("./restore.ts");
  flushFlowsAfterRestore(kernel, entry.table, restoreTable(kernel, records, entry.table));
  return planReplacement(kernel, entry);
}

/** Removes and returns the owner's elements, if any. */
export function removeFirewall(
  kernel: Kernel,
  files: Files,
  tables: readonly FirewallTable[],
  owner: Owner,
): OwnedElement[] {
  return removeFirewallWhere(kernel, files, tables, belongsTo(owner));
}

/** Removes and returns the elements on `network` whose owner is not in `valid`. */
export function gcFirewall(
  kernel: Kernel,
  files: Files,
  tables: readonly FirewallTable[],
  network: string,
  valid: readonly Omit<Owner, "network">[],
): OwnedElement[] {
  return removeFirewallWhere(kernel, files, tables, staleOwnerFilter(network, valid));
}

/** The contents of the tables that have been read, for checking many containers. Clear it after any change. */
export type TableCache = Map<FirewallTable, { readonly chains: readonly string[]; elements?: OwnedElement[] }>;

/** Throws `not-found` for the first chain or element that is missing or has another owner. */
export function checkFirewall(kernel: Kernel, entries: readonly FirewallEntry[], cache: TableCache = new Map()): void {
  for (const entry of entries) {
    const { table, owner, chains } = entry;
    const contents = cache.get(table) ?? { chains: kernel.nftables.chains(table.family, table.name) ?? [] };
    cache.set(table, contents);
    const existingChains = contents.chains;
    const missingChain = [...table.listChains(), ...chains].find(({ name }) => !existingChains.includes(name));
    if (missingChain !== undefined) throw missingEntryError(entry, `chain ${missingChain.name}`);
    contents.elements ??= readTable(kernel.nftables, table, existingChains);
    const own = new Set(contents.elements.filter(belongsTo(owner)).map(elementIdentity));
    if (entry.elements.every((element) => own.has(elementIdentity(element)))) continue;
    const [, otherOwnersElements] = partition(contents.elements, belongsTo(owner));
    const onOtherNetworks = otherOwnersElements.filter(({ comment }) => isSameContainer(comment, ownerComment(owner)));
    const absent = omitElements(entry, onOtherNetworks).elements.find((element) => !own.has(elementIdentity(element)));
    if (absent !== undefined) throw missingEntryError(entry, table.describe(absent));
  }
}

function missingEntryError({ table, owner }: FirewallEntry, what: string): NetError {
  return new NetError("not-found", {
    tried: `find the firewall entries of ${describeHolder(ownerComment(owner))}`,
    reason: `table ${tableRef(table)} lacks ${what}`,
    remedy: "start the agent, which restores missing entries, or restart the container",
  });
}

function hasConflicts(nft: Nftables, { table, conflicts }: FirewallEntry): boolean {
  return [...new Set(conflicts.map(({ set }) => set))].some((set) => {
    const existingElements = nft.elements(table.family, table.name, set) ?? [];
    return existingElements.some(({ key }) =>
      conflicts.some((conflict) => conflict.set === set && endsWith(key, conflict.suffix)),
    );
  });
}

/**
 * Plans an addition that also removes stale elements. Throws `conflict` if a conflicting element belongs to a container
 * that may still be running.
 */
function planReplacement(kernel: Kernel, entry: FirewallEntry): Addition {
  const { table, owner, addresses } = entry;
  const nft = kernel.nftables;
  const existingChains = nft.chains(table.family, table.name);
  if (existingChains === undefined)
    return { entry, existingChains, commands: buildAddCommands(entry, existingChains), replacedOwners: [] };
  const existingElements = readTable(nft, table, existingChains);
  const reused = existingElements.filter(({ key, data }) =>
    [...key, ...data].some((field) => addresses.includes(field)),
  );
  const staleOwners = new Set([ownerComment(owner), ...reused.map(({ comment }) => comment)]);
  const holders = new Holders(kernel);
  const conflicting = findConflictingElements(entry, existingElements).filter(
    ({ comment }) => !staleOwners.has(comment),
  );
  const [retained, conflicts] = partition(conflicting, ({ comment }) => isSameContainer(comment, ownerComment(owner)));
  for (const holder of conflicts) {
    const owned = existingElements.filter(({ comment }) => comment === holder.comment);
    // The canary gives up its host port to any container.
    if (!isCanaryOwner(holder.comment) && !holders.isGone(holder.comment, owned)) throw conflictError(entry, holder);
    staleOwners.add(holder.comment);
  }
  const wanted = retained.length === 0 ? entry : omitElements(entry, retained);
  const hasStaleOwner = ({ comment }: OwnedElement) => staleOwners.has(comment);
  const cleared = existingElements.some(hasStaleOwner)
    ? planRemoval(table, existingElements, existingChains, hasStaleOwner)
    : { commands: [], remainingChains: existingChains };
  const commands = [...cleared.commands, ...buildAddCommands(wanted, cleared.remainingChains)];
  return { entry: wanted, existingChains, commands, replacedOwners: [...staleOwners].filter(isOwnerComment) };
}

/**
 * Omits the elements whose keys are already in `retained`. A container on two networks requests its host ports on both,
 * and the ports must remain forwarded to the first network.
 */
function omitElements(entry: FirewallEntry, retained: readonly OwnedElement[]): FirewallEntry {
  const isKept = ({ key }: FirewallElement) =>
    retained.some((other) => endsWith(other.key, key) || endsWith(key, other.key));
  const elements = entry.elements.filter((element) => !isKept(element));
  return { ...entry, elements, chains: elements.length === 0 ? [] : entry.chains };
}

function partition<T>(all: readonly T[], isFirst: (item: T) => boolean): [T[], T[]] {
  return [all.filter(isFirst), all.filter((item) => !isFirst(item))];
}

/** Returns the elements that conflict with the entry. */
function findConflictingElements(
  { elements, conflicts }: FirewallEntry,
  existingElements: readonly OwnedElement[],
): OwnedElement[] {
  const wanted = [...elements.map(({ set, key }) => ({ set, suffix: key })), ...conflicts];
  return existingElements.filter((element) =>
    wanted.some(({ set, suffix }) => set === element.set && endsWith(element.key, suffix)),
  );
}

function conflictError({ table, owner }: FirewallEntry, holder: OwnedElement): NetError {
  const hint = isDockerOwner(holder.comment)
    ? "`docker network inspect` shows each container's endpoint"
    : "if the container is gone, run CNI DEL or GC for it";
  return new NetError("conflict", {
    tried: `assign ${table.describe(holder)} to ${describeHolder(ownerComment(owner))}`,
    reason: `${table.describe(holder)} is already assigned to ${describeHolder(holder.comment)}`,
    remedy: `stop that container or choose another port or address; ${hint}`,
  });
}

function endsWith(key: readonly string[], suffix: readonly string[]): boolean {
  const start = key.length - suffix.length;
  return start >= 0 && suffix.every((field, index) => key[start + index] === field);
}

/**
 * Removes the records and elements that match `isGone`. The records go first. If an interrupted call left a record
 * without its elements, the agent would restore the removed rules.
 */
export function removeFirewallWhere(
  kernel: Kernel,
  files: Files,
  tables: readonly FirewallTable[],
  isGone: OwnerFilter,
): OwnedElement[] {
  const nft = kernel.nftables;
  const records = new FirewallRecords(kernel, files);
  const isUsed = (table: FirewallTable) =>
    nft.chains(table.family, table.name) !== undefined || records.owners(table).length > 0;
  if (!tables.some(isUsed)) return [];
  return withFirewallLock(files, () => {
    records.removeWhere(tables, isGone);
    try {
      return removeElements(nft, tables, isGone);
    } catch (error) {
      // Another program may have flushed the ruleset after the tables were read.
      if (!hasErrno(error, "ENOENT")) throw error;
      return removeElements(nft, tables, isGone);
    }
  });
}

function removeElements(nft: Nftables, tables: readonly FirewallTable[], isGone: OwnerFilter): OwnedElement[] {
  const removed: OwnedElement[] = [];
  const commands = tables.flatMap((table) => {
    const existingChains = nft.chains(table.family, table.name);
    if (existingChains === undefined) return [];
    const existingElements = readTable(nft, table, existingChains);
    const stale = existingElements.filter(isGone);
    removed.push(...stale);
    return stale.length === 0 ? [] : planRemoval(table, existingElements, existingChains, isGone).commands;
  });
  applyCommands(nft, commands);
  return removed;
}

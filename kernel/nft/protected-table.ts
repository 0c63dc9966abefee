import { hasErrno } from "../../lib/error.ts";
import { memoLast } from "../../lib/memo.ts";
import type { Request } from "../netlink.ts";
import { encodeTable, encodeTableRemoval, TABLE_IS_OWNED, TABLE_IS_PERSISTENT } from "./batch.ts";
import type { Nftables } from "./nftables.ts";

/**
 * An inet table that other programs cannot change or flush while this process runs, and that stays in effect after the
 * process exits. This needs the table flags `owner` and `persist` (Linux 6.9). On older kernels the table is a plain
 * table. Make incremental changes through the same `Nftables` object, because its socket is the owner.
 */
export interface ProtectedTable {
  /**
   * Replaces the table's contents without a moment in which no rules apply. Ignores `add table` and `delete table`.
   * Every other command must have the form `VERB OBJECT inet NAME …`.
   */
  replace(commands: readonly string[]): void;
  /** Like {@link replace}, for encoded requests. Uses one transaction. */
  replaceRaw(requests: readonly Request[]): void;
  /**
   * Changes the existing table in one transaction, and takes over a table that a previous process protected. Throws if
   * the table's protection differs from the wanted one.
   */
  claim(requests: readonly Request[]): void;
  /** Returns true if the last replacement made this process the owner. */
  isProtected(): boolean;
  /** Replaces the table with a plain table, which any program or release can replace. */
  release(commands: readonly string[]): void;
}

const PROTECTED = TABLE_IS_OWNED | TABLE_IS_PERSISTENT;
const TABLE_COMMAND = /^(add|delete) table /;

export function createProtectedTable(nftables: Nftables, name: string, isEnabled: () => boolean): ProtectedTable {
  let isSupported: boolean | undefined;
  let isOwner = false;
  const canProtect = (): boolean => {
    if (!isEnabled()) return false;
    isSupported ??= supportsProtection(nftables, `${name}_probe`);
    return isSupported;
  };
  const recreate = (flags: number, requests: readonly Request[]): void => {
    const removal = exists(nftables, name) ? [encodeTableRemoval("inet", name)] : [];
    nftables.transaction([...removal, encodeTable("inet", name, flags), ...requests]);
    isOwner = flags === PROTECTED;
  };
  const release = (commands: readonly string[]): void => {
    nftables.run([...buildRemoval(nftables, name), `add table inet ${name}`, ...listContents(commands)]);
    isOwner = false;
  };
  return {
    replace(commands) {
      if (!canProtect()) return release(commands);
      // The flags cannot be added to an existing table, and libnftables cannot set them. A temporary copy therefore
      // enforces the new rules while the table is recreated and filled in two transactions.
      const contents = listContents(commands);
      const copy = copyName(name);
      const reference = new RegExp(`^(\\S+ \\S+ inet) ${name} `);
      nftables.run([
        ...(exists(nftables, copy) ? [`delete table inet ${copy}`] : []),
        `add table inet ${copy}`,
        ...contents.map((command) => command.replace(reference, `$1 ${copy} `)),
      ]);
      recreate(PROTECTED, []);
      nftables.run([...contents, `add table inet ${copy}`, `delete table inet ${copy}`]);
    },
    replaceRaw: (requests) => recreate(canProtect() ? PROTECTED : 0, requests),
    claim(requests) {
      const flags = canProtect() ? PROTECTED : 0;
      nftables.transaction([encodeTable("inet", name, flags), ...requests]);
      isOwner = flags === PROTECTED;
    },
    isProtected: () => isOwner,
    release,
  };
}

/** Removes an inet table that may be protected or missing. Fails with EPERM if another running process owns it. */
export function removeTable(nftables: Nftables, name: string): void {
  for (const each of listExisting(nftables, name)) deleteTable(nftables, "inet", each);
}

/**
 * Deletes an existing table without dropping a packet. The rules go first, because packets that are still inside them
 * would find the maps of a deleted table empty.
 */
export function deleteTable(nftables: Nftables, family: string, name: string): void {
  for (const verb of ["flush", "delete"]) nftables.run([`${verb} table ${family} ${name}`]);
}

/** Atomically turns a table that a dead process protected into a plain table with the same contents. */
export function unprotectTable(nftables: Nftables, name: string): void {
  // After an interrupted replacement, only the copy is complete.
  const listing = nftables.table("inet", copyName(name)) ?? nftables.table("inet", name);
  const plain = listing?.replace(/^table .*\n(?:\tflags\b.*\n)?/, `table inet ${name} {\n`);
  if (plain !== undefined && plain !== listing) nftables.run([...buildRemoval(nftables, name), plain]);
}

/** Returns true if the table exists, or the temporary copy that an interrupted replacement has left behind. */
export function hasTableOrCopy(nftables: Nftables, name: string): boolean {
  try {
    return listExisting(nftables, name).length > 0;
  } catch {
    // A host without nftables has no tables.
    return false;
  }
}

/** Like {@link hasTableOrCopy}, for polling. Repeats the queries only after the ruleset has changed. */
export function createTableProbe(nftables: Nftables, name: string): () => boolean {
  const probeAtGeneration = memoLast((_generation: number) => listExisting(nftables, name).length > 0);
  return () => {
    try {
      return probeAtGeneration(nftables.generation());
    } catch {
      return false;
    }
  };
}

/** The usual `add table` before `delete table` does not work, because the kernel refuses to clear the flags. */
function buildRemoval(nftables: Nftables, name: string): string[] {
  return listExisting(nftables, name).map((each) => `delete table inet ${each}`);
}

function listExisting(nftables: Nftables, name: string): string[] {
  return [name, copyName(name)].filter((each) => exists(nftables, each));
}

function copyName(name: string): string {
  return `${name}_next`;
}

function exists(nftables: Nftables, name: string): boolean {
  return nftables.chains("inet", name) !== undefined;
}

function listContents(commands: readonly string[]): string[] {
  return commands.filter((command) => !TABLE_COMMAND.test(command));
}

/** Kernels before 5.12 reject unknown table flags with EINVAL, and later ones with EOPNOTSUPP. */
function supportsProtection(nftables: Nftables, probe: string): boolean {
  try {
    nftables.transaction([encodeTable("inet", probe, PROTECTED), encodeTableRemoval("inet", probe)]);
    return true;
  } catch (error) {
    if (hasErrno(error, "EOPNOTSUPP") || hasErrno(error, "EINVAL")) return false;
    throw error;
  }
}

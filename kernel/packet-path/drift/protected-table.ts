import { hasErrno } from "../../../lib/error.ts";
import type { Request } from "../../netlink/netlink.ts";
import {
  encodeTable,
  encodeTableRemoval,
  redirectRequest,
  TABLE_IS_OWNED,
  TABLE_IS_PERSISTENT,
} from "../../nft/batch.ts";
import type { Nftables } from "../../nft/nftables.ts";
import { addTable, deleteTable, flushTable } from "../rules/commands.ts";
import type { Command, Table } from "../rules/syntax.ts";
import { ownershipOf } from "./ownership.ts";

/**
 * A table that other programs cannot change or flush while this process runs, and that stays in effect after the
 * process exits. This needs the table flags `owner` and `persist` (Linux 6.9). On older kernels the table is a plain
 * table. Make incremental changes through the same `Nftables` object, because its socket is the owner.
 */
export interface ProtectedTable {
  /** Replaces the table's contents without a moment in which no rules apply. Ignores the table's own creation. */
  replace(commands: readonly Command[]): void;
  /** Like {@link replace}, for encoded requests. A packet that both the old and the new rules accept is never lost. */
  replaceRaw(requests: readonly Request[]): void;
  /** Takes over an existing table, and gives it the wanted protection. Keeps its contents, and loses no packet. */
  claim(): void;
  /** Returns true if this process is the owner. */
  isProtected(): boolean;
  /** Like {@link claim}, but leaves a plain table, which any program or release can replace. */
  release(): void;
  remove(): void;
}

const PROTECTED = TABLE_IS_OWNED | TABLE_IS_PERSISTENT;

export function createProtectedTable(
  nftables: Nftables,
  family: Table["family"],
  name: string,
  isEnabled: () => boolean,
): ProtectedTable {
  let isSupported: boolean | undefined;
  let isOwner = false;
  const setOwner = (isOwned: boolean): void => {
    isOwner = isOwned;
    ownershipOf(nftables).record(`${family} ${name}`, isOwned);
  };
  const canProtect = (): boolean => {
    if (!isEnabled()) return false;
    isSupported ??= supportsProtection(nftables, family, `${name}_probe`);
    return isSupported;
  };
  const wantedFlags = (): number => (canProtect() ? PROTECTED : 0);
  const copy = copyName(name);
  const recreate = (table: string, flags: number, requests: readonly Request[]): void => {
    const removal = nftables.hasTable(family, table) ? [encodeTableRemoval(family, table)] : [];
    nftables.transaction([...removal, encodeTable(family, table, flags), ...requests]);
  };
  /**
   * Precedes the deletion of a table. A deleted chain runs its rules until the end of the commit, but finds the deleted
   * maps empty and drops packets. The first wait covers the packets that passed the successor before it had rules.
   */
  const retire = (table: string): void => {
    nftables.waitForPackets();
    nftables.run([flushTable({ family, name: table })]);
    nftables.waitForPackets();
  };
  const discard = (table: string): void => {
    if (!nftables.hasTable(family, table)) return;
    retire(table);
    nftables.run([deleteTable({ family, name: table })]);
  };
  /** The kernel cannot add flags to an existing table. The copy enforces the rules while the table is recreated. */
  const recreateBehindCopy = (flags: number, requests: readonly Request[], commands: readonly Command[] = []): void => {
    if (nftables.hasTable(family, name)) retire(name);
    recreate(name, flags, requests);
    setOwner(flags === PROTECTED);
    if (commands.length > 0) nftables.run(commands);
    discard(copy);
  };
  const replaceRaw = (requests: readonly Request[], flags: number): void => {
    const redirect = (table: string): Request[] => requests.map((request) => redirectRequest(request, table));
    if (nftables.hasTable(family, name)) recreate(copy, 0, redirect(copy));
    recreateBehindCopy(flags, redirect(name));
  };
  /** Returns false if the table's protection differs, because the kernel can neither set nor clear `persist`. */
  const takeOver = (flags: number): boolean => {
    try {
      nftables.transaction([encodeTable(family, name, flags)]);
    } catch (error) {
      if (hasErrno(error, "EOPNOTSUPP")) return false;
      throw error;
    }
    setOwner(flags === PROTECTED);
    return true;
  };
  const convert = (flags: number): void => {
    const present = listTableAndCopy(nftables, family, name);
    const hasRules = (table: string) => nftables.outline(family, table)?.chains.some(({ rules }) => rules.length > 0);
    // An interrupted replacement can leave either of the two tables without rules.
    const source = present.length > 1 ? (present.find(hasRules) ?? name) : present[0];
    if (source === name && takeOver(flags)) discard(copy);
    else if (source !== undefined) {
      const contents = nftables.copyContents(family, source);
      // After a flush during the reading, an incomplete table would pass for the previous one.
      if (nftables.hasTable(family, source)) replaceRaw(contents, flags);
    }
  };
  return {
    replace(commands) {
      const contents = commands.filter(({ action }) => action !== "add table");
      if (!canProtect()) {
        nftables.run([...buildRemoval(nftables, family, name), addTable({ family, name }), ...contents]);
        setOwner(false);
        return;
      }
      nftables.run([
        ...(nftables.hasTable(family, copy) ? [deleteTable({ family, name: copy })] : []),
        addTable({ family, name: copy }),
        ...contents.map((command) => command.inTable(copy)),
      ]);
      // libnftables cannot set the flags, so the contents follow in a second transaction.
      recreateBehindCopy(PROTECTED, [], contents);
    },
    replaceRaw: (requests) => replaceRaw(requests, wantedFlags()),
    claim: () => convert(wantedFlags()),
    isProtected: () => isOwner,
    release: () => convert(0),
    remove() {
      for (const table of [name, copy]) discard(table);
      setOwner(false);
    },
  };
}

/** Lists the table if it exists, and the temporary copy that an interrupted replacement has left behind. */
export function listTableAndCopy(nftables: Nftables, family: string, name: string): string[] {
  return [name, copyName(name)].filter((each) => nftables.hasTable(family, each));
}

/** The usual `add table` before `delete table` does not work, because the kernel refuses to clear the flags. */
function buildRemoval(nftables: Nftables, family: Table["family"], name: string): Command[] {
  return listTableAndCopy(nftables, family, name).map((each) => deleteTable({ family, name: each }));
}

function copyName(name: string): string {
  return `${name}_next`;
}

/** Kernels before 5.12 reject unknown table flags with EINVAL, and later ones with EOPNOTSUPP. */
function supportsProtection(nftables: Nftables, family: string, probe: string): boolean {
  try {
    nftables.transaction([encodeTable(family, probe, PROTECTED), encodeTableRemoval(family, probe)]);
    return true;
  } catch (error) {
    if (hasErrno(error, "EOPNOTSUPP") || hasErrno(error, "EINVAL")) return false;
    throw error;
  }
}

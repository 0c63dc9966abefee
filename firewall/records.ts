import type { Kernel } from "../kernel/kernel.ts";
import { isObject } from "../lib/formats/object.ts";
import type { Files } from "../lib/storage/files.ts";
import {
  type FirewallElement,
  type FirewallEntry,
  type FirewallTable,
  type OwnerFilter,
  type RecordedChain,
  recordChain,
} from "./commands.ts";
import { findLockDirectory, LOCK_DIRECTORY } from "./lock-directory.ts";

const SUBDIRECTORY = "firewall";
/**
 * The directory of the records, which are saved copies of each container's rules. The rules are restored from the
 * records after a ruleset flush. Like the containers, the records do not survive a reboot. Lab hosts have their own.
 */
export const RECORD_DIRECTORY = `${LOCK_DIRECTORY}/${SUBDIRECTORY}`;
/** Allows for a container that publishes every TCP and UDP port. */
const MAX_RECORD_BYTES = 64 << 20;

/** The rules of one attachment in one table. */
export interface FirewallRecord {
  readonly chains: readonly RecordedChain[];
  readonly elements: readonly FirewallElement[];
  /**
   * The index of the attachment's host-side veth, added by the agent. The record is valid only for this link: the same
   * container can be attached again, with another address, by a program that does not update the record.
   */
  readonly linkIndex?: number;
}

export function recordEntry({ chains, elements }: FirewallEntry): FirewallRecord {
  return { chains: chains.map(recordChain), elements };
}

/** Stores one file for each table and owner comment. Writers must hold the firewall lock. */
export class FirewallRecords {
  readonly #files: Files;
  /** The ID of the host's network namespace. It separates the records of namespaces that share the directory. */
  readonly #netnsId: string;
  readonly #directory: string;

  constructor(kernel: Kernel, files: Files) {
    const netns = kernel.netns();
    netns.close();
    this.#netnsId = netns.id;
    this.#files = files;
    this.#directory = `${findLockDirectory(files, netns.id)}/${SUBDIRECTORY}`;
  }

  /** Lists the owner comments that have a record for the table. */
  owners(table: FirewallTable): string[] {
    return this.#parseOwners(table, this.#files.list(this.#directory)).sort();
  }

  /** Returns true if each owner with a record for `table` also has one for `other`. */
  isCoveredBy(table: FirewallTable, other: FirewallTable): boolean {
    const fileNames = this.#files.list(this.#directory);
    const owners = this.#parseOwners(table, fileNames);
    return owners.length === 0 || new Set(owners).isSubsetOf(new Set(this.#parseOwners(other, fileNames)));
  }

  /** Returns undefined if the record is missing or invalid, for example because its writer was killed. */
  read(table: FirewallTable, owner: string): FirewallRecord | undefined {
    const bytes = this.#files.read(this.#path(table, owner), MAX_RECORD_BYTES);
    try {
      const value: unknown = JSON.parse(new TextDecoder().decode(bytes));
      return isRecord(value) ? value : undefined;
    } catch {
      return undefined;
    }
  }

  /** Returns a value that changes with the record, or undefined if the record is missing. */
  stamp(table: FirewallTable, owner: string): string | undefined {
    const stat = this.#files.stat(this.#path(table, owner));
    return stat && `${stat.inode} ${stat.size} ${stat.modifiedNs}`;
  }

  write(table: FirewallTable, owner: string, { chains, elements, linkIndex }: FirewallRecord): void {
    this.#files.makeDirectory(this.#directory, 0o700);
    this.#files.write(this.#path(table, owner), JSON.stringify({ chains, elements, linkIndex }));
  }

  remove(table: FirewallTable, owner: string): void {
    this.#files.remove(this.#path(table, owner));
  }

  removeWhere(tables: readonly FirewallTable[], matches: OwnerFilter): void {
    const fileNames = this.#files.list(this.#directory);
    for (const table of tables) {
      for (const comment of this.#parseOwners(table, fileNames)) if (matches({ comment })) this.remove(table, comment);
    }
  }

  /** Stores a new revision of a shared chain in every record that uses the chain. */
  reviseChain(table: FirewallTable, revised: RecordedChain): void {
    for (const owner of this.owners(table)) {
      const record = this.read(table, owner);
      if (!record?.chains.some(({ name, revision }) => name === revised.name && revision !== revised.revision))
        continue;
      const chains = record.chains.map((chain) => (chain.name === revised.name ? revised : chain));
      this.write(table, owner, { ...record, chains });
    }
  }

  #parseOwners(table: FirewallTable, fileNames: readonly string[]): string[] {
    const prefix = this.#fileName(table, "");
    return fileNames
      .filter((name) => name.startsWith(prefix))
      .map((name) => name.slice(prefix.length).replaceAll(",", " "));
  }

  #path(table: FirewallTable, owner: string): string {
    return `${this.#directory}/${this.#fileName(table, owner)}`;
  }

  /**
   * Builds a record's file name. The name is valid and unambiguous, because owner comments have no slashes or commas.
   */
  #fileName({ family, name }: FirewallTable, owner: string): string {
    return `${this.#netnsId},${family},${name},${owner.replaceAll(" ", ",")}`;
  }
}

/** Validates by hand, because loading a schema library would slow down every plugin call. */
function isRecord(value: unknown): value is FirewallRecord {
  return isObject(value) && isArrayOf(value["chains"], isChain) && isArrayOf(value["elements"], isElement);
}

function isChain(value: unknown): boolean {
  return (
    isObject(value) &&
    isNftText(value["name"]) &&
    isNftText(value["revision"] ?? "") &&
    isArrayOf(value["rules"], isNftText)
  );
}

function isElement(value: unknown): boolean {
  return (
    isObject(value) &&
    isNftText(value["set"]) &&
    isArrayOf(value["key"], isNftText) &&
    isArrayOf(value["data"], isNftText)
  );
}

function isArrayOf(value: unknown, isValid: (item: unknown) => boolean): boolean {
  return Array.isArray(value) && value.every(isValid);
}

/** Rejects text that would end an nft command. */
function isNftText(value: unknown): boolean {
  return typeof value === "string" && !/[;\n]/.test(value);
}

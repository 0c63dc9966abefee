import { findLockDirectory } from "../firewall/lock-directory.ts";
import type { Kernel } from "../kernel/kernel.ts";
import { hasErrno, tryOr } from "../lib/error.ts";
import { isObject } from "../lib/formats/object.ts";
import type { Files } from "../lib/storage/files.ts";
import { attachmentHash, type NetworkAttachment } from "./container-link.ts";

const MAX_RECORD_BYTES = 64 << 10;
const KEY = /^[0-9a-f]{16}$/;
const REQUIRED_FIELDS = ["network", "containerId", "ifname"] as const;
const PATH_FIELDS = ["dataDir", "namesDirectory", "taskFile"] as const;

/** An attachment and the locations of its files, which is all that a release needs. */
export interface AttachmentRecord extends NetworkAttachment {
  /** The lease directory, if the attachment uses built-in IPAM. */
  readonly dataDir?: string | undefined;
  /** The directory of the container records, if the network has short names. */
  readonly namesDirectory?: string | undefined;
  /** The task file that lists the addresses, if the container is Podman's. */
  readonly taskFile?: string | undefined;
  /** The addresses that ADD assigned. Another container can hold them now, if their lease files were deleted. */
  readonly addresses?: readonly string[];
}

/**
 * The attachments that the bridge plugins have created since boot. A lease does not identify the plugin that requested
 * it, so only a record proves that the attachment's link has a known name. Writers must hold the attachment's lock.
 */
export class AttachmentRecords {
  readonly #files: Files;
  readonly #directory: string;
  /** Separates the network namespaces that share the directory, because each namespace sees only its own links. */
  readonly #prefix: string;

  constructor(kernel: Kernel, files: Files) {
    const netns = kernel.netns();
    netns.close();
    this.#files = files;
    this.#directory = `${findLockDirectory(files, netns.id)}/attachments`;
    this.#prefix = `${netns.id},`;
  }

  /** Lists the {@link recordKey} of each record. */
  keys(): string[] {
    const names = this.#files.list(this.#directory).filter((name) => name.startsWith(this.#prefix));
    return names.map((name) => name.slice(this.#prefix.length)).filter((key) => KEY.test(key));
  }

  /** Returns undefined if the record is missing or invalid, for example because its writer was killed. */
  read(key: string): AttachmentRecord | undefined {
    const value: unknown = tryOr(() => {
      const bytes = this.#files.read(this.#path(key), MAX_RECORD_BYTES);
      return bytes && JSON.parse(new TextDecoder().decode(bytes));
    }, undefined);
    return isRecord(value) && recordKey(value) === key ? value : undefined;
  }

  /** Returns the record's modification time in Unix nanoseconds, or undefined if the attachment has no record. */
  writtenAt(attachment: NetworkAttachment): bigint | undefined {
    return this.#files.stat(this.#path(recordKey(attachment)))?.modifiedNs;
  }

  write(record: AttachmentRecord): void {
    const write = (): void => this.#files.write(this.#path(recordKey(record)), JSON.stringify(record));
    try {
      write();
    } catch (error) {
      if (!hasErrno(error, "ENOENT")) throw error;
      this.#files.makeDirectory(this.#directory, 0o700);
      write();
    }
  }

  remove(attachment: NetworkAttachment): void {
    this.#files.remove(this.#path(recordKey(attachment)));
  }

  #path(key: string): string {
    return `${this.#directory}/${this.#prefix}${key}`;
  }
}

/** Returns 16 hex digits, of which the last eight are also in the name of the attachment's link. */
export function recordKey(attachment: NetworkAttachment): string {
  return attachmentHash(attachment).toString(16).padStart(16, "0");
}

/** Returns true if the attachment's leases are in `dataDir`, under any of the directory's names. */
export function usesDataDir(files: Files, { dataDir: own }: AttachmentRecord, dataDir: string): boolean {
  if (own === undefined || own === dataDir) return own === dataDir;
  // The slash follows a symbolic link.
  const [a, b] = [files.stat(`${own}/`), files.stat(`${dataDir}/`)];
  return a !== undefined && a.device === b?.device && a.inode === b.inode;
}

/** Validates by hand, because loading a schema library would slow down every plugin call. */
function isRecord(value: unknown): value is AttachmentRecord {
  const isPath = (path: unknown): boolean => path === undefined || (typeof path === "string" && path.startsWith("/"));
  return (
    isObject(value) &&
    Array.isArray(value["addresses"]) &&
    REQUIRED_FIELDS.every((field) => typeof value[field] === "string") &&
    PATH_FIELDS.every((field) => isPath(value[field]))
  );
}

import { formatIp, type Ip, tryParseIp } from "../lib/address.ts";
import { NetError, tryOr } from "../lib/error.ts";
import type { FileLock, Files } from "../lib/storage/files.ts";
import { decodeLease, encodeLease, type Holder, LEASE_LIMIT, type Owner, sameHolder } from "./lease.ts";

/** A lease file whose holder is known. */
export interface HeldLease {
  readonly ip: Ip;
  readonly holder: Holder;
}

/** The lease of a running container whose lease file is missing or damaged. */
export interface LostLease extends HeldLease {
  readonly holder: Owner;
  /** The modification time to give the restored file, in Unix nanoseconds. */
  readonly writtenAt?: bigint | undefined;
}

/** A network's lease files, grouped by content. */
export interface Scan {
  readonly held: readonly HeldLease[];
  /** Empty files, left by a process that crashed between creating and writing them. */
  readonly empty: readonly Ip[];
  /** Addresses blocked by a directory entry that is not a regular file or exceeds {@link LEASE_LIMIT}. */
  readonly foreign: readonly Ip[];
}

/** Maximum size of a marker file in bytes, enough for any address. */
const MARKER_LIMIT = 64;

const decoder = new TextDecoder();

/**
 * Uncached access to a network's directory. The layout matches the reference host-local plugin: one file per allocated
 * address, `last_reserved_ip.<set>` markers, and a `lock` file for flock(2).
 */
export class NetworkDirectory {
  readonly path: string;
  readonly #files: Files;

  constructor(files: Files, path: string) {
    this.#files = files;
    this.path = path;
  }

  exists(): boolean {
    return this.#files.stat(this.path)?.type === "directory";
  }

  /** Acquires the lock, creating the directory if necessary. Throws `busy` after `waitMs`. */
  lock(waitMs: number): FileLock {
    const path = `${this.path}/lock`;
    try {
      return this.#files.lock(path, waitMs);
    } catch (error) {
      if (!(error instanceof NetError) || error.errno !== "ENOENT") throw error;
      this.#files.makeDirectory(this.path);
      return this.#files.lock(path, waitMs);
    }
  }

  /** Lists the addresses that have a lease file. */
  addresses(): Ip[] {
    return this.#files.list(this.path).flatMap((name) => parseLeaseName(name) ?? []);
  }

  /** Opens and reads every lease file. */
  scan(): Scan {
    const held: HeldLease[] = [];
    const empty: Ip[] = [];
    const foreign: Ip[] = [];
    for (const ip of this.addresses()) {
      const found = this.read(ip);
      if (found === "empty") empty.push(ip);
      else if (found === "foreign") foreign.push(ip);
      else if (found !== "missing") held.push({ ip, holder: found });
    }
    return { held, empty, foreign };
  }

  /** Returns the holder of `ip`, or the reason that it has no holder. */
  read(ip: Ip): Holder | "missing" | "empty" | "foreign" {
    let content: Uint8Array | undefined;
    try {
      content = this.#files.read(this.#leasePath(ip), LEASE_LIMIT);
    } catch (error) {
      const stat = this.#files.stat(this.#leasePath(ip));
      if (stat !== undefined && (stat.type !== "file" || stat.size > LEASE_LIMIT)) return "foreign";
      throw error;
    }
    if (content === undefined) return "missing";
    return decodeLease(content) ?? "empty";
  }

  has({ ip, holder }: HeldLease): boolean {
    const found = this.read(ip);
    return typeof found === "object" && sameHolder(found, holder);
  }

  /** Creates the lease file for `ip`. Returns false if the file exists. */
  create(ip: Ip, owner: Owner): boolean {
    return this.#files.create(this.#leasePath(ip), encodeLease(owner));
  }

  /** Writes a lease file, and replaces any previous content. */
  restore({ ip, holder, writtenAt }: LostLease): void {
    this.#files.write(this.#leasePath(ip), encodeLease(holder));
    if (writtenAt !== undefined) this.#files.touch(this.#leasePath(ip), writtenAt);
  }

  remove(ip: Ip): void {
    this.#files.remove(this.#leasePath(ip));
  }

  /** Returns the lease file's modification time in Unix nanoseconds, or undefined if the file is missing. */
  writtenAt(ip: Ip): bigint | undefined {
    return this.#files.stat(this.#leasePath(ip))?.modifiedNs;
  }

  /**
   * Returns the address most recently allocated from a range set, if known. An unreadable marker is ignored because it
   * only affects allocation order.
   */
  lastReserved(set: number): Ip | undefined {
    return tryOr(
      () => tryParseIp(decoder.decode(this.#files.read(this.#markerPath(set), MARKER_LIMIT)).trim()),
      undefined,
    );
  }

  setLastReserved(set: number, ip: Ip): void {
    this.#files.write(this.#markerPath(set), formatIp(ip));
  }

  /** Removes the directory if it contains only the lock and markers. Returns false if it contains anything else. */
  removeIfUnused(): boolean {
    const names = this.#files.list(this.path);
    if (!names.every((name) => /^(lock|last_reserved_ip\.\d+)$/.test(name))) return false;
    for (const name of names) this.#files.remove(`${this.path}/${name}`);
    this.#files.removeDirectory(this.path);
    return true;
  }

  #leasePath(ip: Ip): string {
    return `${this.path}/${formatIp(ip)}`;
  }

  #markerPath(set: number): string {
    return `${this.path}/last_reserved_ip.${set}`;
  }
}

/**
 * Parses a lease file name. Requires the canonical form of the address, because neither dcos-net nor the reference
 * plugin looks up any other form.
 */
function parseLeaseName(name: string): Ip | undefined {
  const ip = tryParseIp(name);
  return ip !== undefined && formatIp(ip) === name ? ip : undefined;
}

import { compareIp, equalIp, formatIp, type Ip } from "../lib/address.ts";
import { NetError } from "../lib/error.ts";
import type { Files } from "../lib/storage/files.ts";
import { type HeldLease, type LostLease, NetworkDirectory, type Scan } from "./directory.ts";
import type { Owner } from "./lease.ts";
import { findPreviousBootLeases, isFromEarlierBoot, LeaseIndex } from "./lease-index.ts";
import { isGateway, type RangeSet, rangeFor, sizeOfSet } from "./range.ts";

export interface StoreOptions {
  /** Parent of the network directories. The reference plugin defaults to `/var/lib/cni/networks`. */
  readonly dataDir: string;
  /** A CNI network name (`[a-zA-Z0-9][a-zA-Z0-9_.-]*`), limited to 255 bytes because it is used as a file name. */
  readonly network: string;
  /** Content of /proc/sys/kernel/random/boot_id, used to detect leases left over from before a reboot. */
  readonly bootId: string;
  /** Timeout for acquiring the network's lock. */
  readonly lockWaitMs: number;
  /**
   * Returns the leases of running containers that `held` lacks. Runs under the lock whenever the index is rebuilt. If
   * it throws, the operation fails.
   */
  readonly findLost?: (held: readonly HeldLease[]) => readonly LostLease[];
}

/** A network's leases on disk, including stale leases that the next operation will release. */
export interface Survey extends Scan {
  /** The subset of `held` that is left over from a previous boot. */
  readonly earlierBoot: readonly HeldLease[];
}

/** This name cannot collide with a network directory, because network names never start with a dot. */
const INDEX_DIRECTORY = ".dcos-net";

/** Returns the directory that contains the lease indexes of all networks in `dataDir`. */
export function indexDirectory(dataDir: string): string {
  return `${dataDir}/${INDEX_DIRECTORY}`;
}

/**
 * Opens a network's lease store without any I/O. The store uses the same lock as the reference plugin. Throws `invalid`
 * for an invalid network name.
 */
export function openStore(files: Files, options: StoreOptions): LeaseStore {
  if (!/^[a-zA-Z0-9][a-zA-Z0-9_.-]{0,254}$/.test(options.network)) {
    throw new NetError("invalid", {
      tried: `open the leases of network ${JSON.stringify(options.network.slice(0, 100))}`,
      reason: "a network name must start with a letter or digit and consist of at most 255 letters, digits, _, . and -",
    });
  }
  return new LeaseStore(files, options);
}

export class LeaseStore {
  readonly network: string;
  readonly #files: Files;
  readonly #options: StoreOptions;
  readonly #directory: NetworkDirectory;
  readonly #indexPath: string;

  constructor(files: Files, options: StoreOptions) {
    this.network = options.network;
    this.#files = files;
    this.#options = options;
    this.#directory = new NetworkDirectory(files, `${options.dataDir}/${options.network}`);
    this.#indexPath = `${indexDirectory(options.dataDir)}/${options.network}`;
  }

  /**
   * Runs `action` under the lock, creating the network's directory if necessary. The first call after a reboot releases
   * the previous boot's leases.
   */
  locked<T>(action: (leases: Leases) => T): T {
    const lock = this.#directory.lock(this.#options.lockWaitMs);
    try {
      const leases = new Leases(this.#files, this.#directory, this.#indexPath, this.#options);
      try {
        return action(leases);
      } finally {
        leases.save();
      }
    } finally {
      lock.release();
    }
  }

  /** Like {@link locked}, but does nothing and returns undefined when the network has no directory. */
  lockedIfPresent<T>(action: (leases: Leases) => T): T | undefined {
    return this.#directory.exists() ? this.locked(action) : undefined;
  }

  /** Releases the previous boot's leases now, instead of at the next operation. */
  releasePreviousBoot(): void {
    if (isFromEarlierBoot(this.#files, this.#indexPath, this.#options.bootId)) this.lockedIfPresent(() => {});
  }

  /** Rebuilds the index, which restores the lost leases. */
  rebuild(): void {
    this.locked((leases) => leases.all());
  }

  /**
   * Removes the network's directory and index unless it has leases. This also removes the lock file, so the caller must
   * be the only process that allocates addresses on the network.
   */
  removeIfUnused(): void {
    if (!this.#directory.removeIfUnused()) return;
    for (const name of this.#files.list(this.#indexPath)) this.#files.remove(`${this.#indexPath}/${name}`);
    this.#files.removeDirectory(this.#indexPath);
  }

  /** Reads all leases without modifying them. Returns undefined if the network has no directory. */
  survey(): Survey | undefined {
    if (!this.#directory.exists()) return undefined;
    const lock = this.#directory.lock(this.#options.lockWaitMs);
    try {
      const scan = this.#directory.scan();
      const { bootId } = this.#options;
      const earlierBoot = findPreviousBootLeases(this.#files, this.#indexPath, this.#directory, bootId, scan.held);
      return { ...scan, earlierBoot };
    } finally {
      lock.release();
    }
  }

  /** Lists leases without locking. The result may miss concurrent changes, so use it only in messages. */
  listed(): readonly HeldLease[] {
    const index = LeaseIndex.open(this.#files, this.#indexPath, this.#directory, this.#options.bootId);
    return index?.leases() ?? this.#directory.scan().held;
  }

  /** Checks, without locking, whether the lease's file names its holder. */
  has(lease: HeldLease): boolean {
    return this.#directory.has(lease);
  }

  /** Checks, without locking, whether every allocatable address in the set has a lease file. */
  isFull(set: RangeSet): boolean {
    const files = this.#directory.addresses().filter((ip) => rangeFor(set, ip) !== undefined && !isGateway(set, ip));
    return BigInt(files.length) >= sizeOfSet(set);
  }

  /** Returns the lease's modification time in Unix nanoseconds, or undefined if `ip` has no lease. */
  writtenAt(ip: Ip): bigint | undefined {
    return this.#directory.writtenAt(ip);
  }
}

/** Access to a network's leases while the lock is held. The lease files are authoritative; the index is a hint. */
export class Leases {
  readonly #files: Files;
  readonly #directory: NetworkDirectory;
  readonly #indexPath: string;
  readonly #bootId: string;
  readonly #findLost: StoreOptions["findLost"];
  #index: LeaseIndex;

  constructor(files: Files, directory: NetworkDirectory, indexPath: string, { bootId, findLost }: StoreOptions) {
    this.#files = files;
    this.#directory = directory;
    this.#indexPath = indexPath;
    this.#bootId = bootId;
    this.#findLost = findLost;
    this.#index = LeaseIndex.open(files, indexPath, directory, bootId) ?? this.#scan().index;
  }

  /** Returns the leases of all of a container's interfaces, verified against the files and sorted by address. */
  of(id: string): readonly HeldLease[] {
    const listed = this.#index.leasesOf(id);
    const leases = listed?.every((lease) => this.#directory.has(lease))
      ? listed
      : this.all().filter(({ holder }) => holder.id === id);
    return leases.toSorted((a, b) => compareIp(a.ip, b.ip));
  }

  /** Reads all lease files and rebuilds the index. */
  all(): readonly HeldLease[] {
    const { index, held } = this.#scan(this.#index);
    this.#index = index;
    return held;
  }

  /** Returns the lowest address in the range that is free according to the index. {@link reserve} verifies it. */
  firstFree(from: Ip, to: Ip): Ip | undefined {
    return this.#index.firstFree(from, to);
  }

  /** Writes a lease. Returns false if the address is in use. Call {@link of} for the owner's container first. */
  reserve(ip: Ip, owner: Owner): boolean {
    if (this.#create(ip, owner)) {
      this.#index.add({ ip, holder: owner });
      return true;
    }
    if (!this.#index.isUsed(ip)) this.all();
    return false;
  }

  /** Releases a lease obtained through {@link of}, {@link all} or {@link reserve} under the current lock. */
  release(lease: HeldLease): void {
    this.#directory.remove(lease.ip);
    this.#index.delete(lease);
  }

  lastReserved(set: number): Ip | undefined {
    return this.#directory.lastReserved(set);
  }

  setLastReserved(set: number, ip: Ip): void {
    this.#directory.setLastReserved(set, ip);
  }

  save(): void {
    try {
      this.#index.save(this.#directory, this.#bootId);
    } catch {
      // A full disk must not make DEL fail. The lease files are up to date, and a stale index only slows down the next
      // operation.
    }
  }

  /**
   * Builds a new index from the lease files. Removes the empty lease files that belong to no running container: this
   * process holds the lock, so the process that created them must have crashed before writing them.
   */
  #scan(current?: LeaseIndex): { index: LeaseIndex; held: readonly HeldLease[] } {
    const scan = this.#restoreLost(this.#directory.scan(), current);
    for (const ip of scan.empty) this.#directory.remove(ip);
    if (isFromEarlierBoot(this.#files, this.#indexPath, this.#bootId)) return this.#releasePreviousBootLeases(scan);
    return { index: LeaseIndex.fromScan(this.#files, this.#indexPath, scan), held: scan.held };
  }

  /** Returns the state of the directory afterwards. A foreign entry blocks its address without a lease. */
  #restoreLost(scan: Scan, current: LeaseIndex | undefined): Scan {
    const lost = this.#findLost?.(scan.held).filter(({ ip }) => !scan.foreign.some((each) => equalIp(each, ip))) ?? [];
    const emptied = current === undefined ? [] : findEmptied(scan, current);
    for (const lease of [...emptied, ...lost]) this.#directory.restore(lease);
    return emptied.length + lost.length === 0 ? scan : this.#directory.scan();
  }

  /**
   * Releases the previous boot's leases and saves the index immediately. If the index cannot be saved, the operation
   * fails. If the operation continued, a container could get its old address again, and the old index would make that
   * new lease look like a lease from the previous boot.
   */
  #releasePreviousBootLeases(scan: Scan): { index: LeaseIndex; held: readonly HeldLease[] } {
    const files = this.#files;
    const old = new Set(findPreviousBootLeases(files, this.#indexPath, this.#directory, this.#bootId, scan.held));
    for (const { ip } of old) this.#directory.remove(ip);
    const held = scan.held.filter((lease) => !old.has(lease));
    const index = LeaseIndex.fromScan(files, this.#indexPath, { ...scan, held });
    index.save(this.#directory, this.#bootId);
    return { index: LeaseIndex.open(files, this.#indexPath, this.#directory, this.#bootId) ?? index, held };
  }

  #create(ip: Ip, owner: Owner): boolean {
    if (this.#directory.create(ip, owner)) return true;
    if (this.#directory.read(ip) !== "empty") return false;
    // The scan removes the file, unless a running container has the address.
    this.all();
    return this.#directory.create(ip, owner);
  }
}

/**
 * Returns the leases that a current index lists and whose file is empty. A crash would have outdated the index, so
 * these files are damaged. Their age is unknown, and they must not look like newer leases of another plugin.
 */
function findEmptied({ empty }: Scan, index: LeaseIndex): LostLease[] {
  if (empty.length === 0) return [];
  const addresses = new Set(empty.map(formatIp));
  return (index.leases() ?? []).flatMap(({ ip, holder: { id, ifname } }) =>
    ifname !== undefined && addresses.has(formatIp(ip)) ? { ip, holder: { id, ifname }, writtenAt: 0n } : [],
  );
}

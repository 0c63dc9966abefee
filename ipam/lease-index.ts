import { equalIp, formatIp, type Ip } from "../lib/address.ts";
import { tryOr } from "../lib/error.ts";
import type { Files } from "../lib/storage/files.ts";
import type { HeldLease, NetworkDirectory, Scan } from "./directory.ts";
import { decodeHeader, decodeLeases, encodeHeader, encodeLeases, type IndexHeader } from "./index-file.ts";
import { sameHolder } from "./lease.ts";

/** Leases are sharded by container ID. With 20,000 leases, each shard holds about 80 leases. */
const SHARDS = 256;
/** A page is an index file with one byte for each of 2^13 addresses, so one read covers an IPv4 /19. */
const PAGE_BITS = 13n;
const PAGE = 1 << Number(PAGE_BITS);
const PAGE_MASK = BigInt(PAGE - 1);
const EMPTY = new Uint8Array();
/**
 * How far the directory's modification time is backdated, so that any later change to the directory produces a
 * different time.
 */
const STAMP_AGE_NS = 2_000_000_000n;
const HEADER = "header";
const SHARD_PREFIX = "owners-";

/**
 * An on-disk cache that finds a container's leases or the next free address in a few small reads, regardless of the
 * number of leases. Callers verify each result against the lease file and rebuild the index on a mismatch.
 *
 * The index is stale if the network directory's inode or modification time differs from the header. File system
 * timestamps can be as coarse as 4 ms, so {@link save} backdates the directory's modification time to make every later
 * change visible.
 *
 * The index has a separate directory because the reference plugin reads every file under a network's directory. The
 * index directory contains these files:
 * - `header`: the boot and directory state for which the index is valid.
 * - `owners-<n>`: the leases of containers whose ID hashes to n.
 * - `used-<address>`: one byte for each of 8192 consecutive addresses, set to 1 if the lease file exists.
 */
export class LeaseIndex {
  readonly #files: Files;
  readonly #path: string;
  readonly #shards = new Map<number, HeldLease[]>();
  readonly #pages = new Map<string, Uint8Array>();
  readonly #changedShards = new Set<number>();
  readonly #changedPages = new Set<string>();
  readonly #existingShards: Set<number>;
  /** If true, the entire index is in memory and every file must be rewritten. */
  readonly #fromScan: boolean;

  private constructor(files: Files, path: string, existingShards: readonly number[], fromScan: boolean) {
    this.#files = files;
    this.#path = path;
    this.#existingShards = new Set(existingShards);
    this.#fromScan = fromScan;
  }

  /** Opens the index at `path`. Returns undefined if it is missing, stale or from a previous boot. */
  static open(files: Files, path: string, directory: NetworkDirectory, bootId: string): LeaseIndex | undefined {
    const header = readHeader(files, path);
    if (header === undefined || header.boot !== bootId) return undefined;
    const stat = files.stat(directory.path);
    if (stat === undefined || stat.inode !== header.inode || stat.modifiedNs !== header.modifiedNs) return undefined;
    return new LeaseIndex(files, path, header.shards, false);
  }

  static fromScan(files: Files, path: string, scan: Scan): LeaseIndex {
    const index = new LeaseIndex(files, path, [], true);
    for (const lease of scan.held) index.add(lease);
    for (const ip of scan.foreign) index.#mark(ip, 1);
    return index;
  }

  /** Returns a container's leases, or undefined if its shard is missing or corrupt. */
  leasesOf(id: string): readonly HeldLease[] | undefined {
    return this.#loadShard(shardOf(id))?.filter(({ holder }) => holder.id === id);
  }

  /** Returns all leases, or undefined if any shard is missing or corrupt. */
  leases(): readonly HeldLease[] | undefined {
    const all: HeldLease[] = [];
    for (let shard = 0; shard < SHARDS; shard++) {
      const leases = this.#loadShard(shard);
      if (leases === undefined) return undefined;
      all.push(...leases);
    }
    return all;
  }

  isUsed(ip: Ip): boolean {
    return this.#loadPage(ip)[offsetInPage(ip.value)] === 1;
  }

  /** Returns the lowest unused address between `from` and `to`, inclusive. */
  firstFree(from: Ip, to: Ip): Ip | undefined {
    const { family } = from;
    for (let value = from.value; value <= to.value; value = ((value >> PAGE_BITS) + 1n) << PAGE_BITS) {
      const offset = offsetInPage(value);
      const free = this.#loadPage({ family, value }).indexOf(0, offset);
      if (free < 0) continue;
      const found = value + BigInt(free - offset);
      return found <= to.value ? { family, value: found } : undefined;
    }
    return undefined;
  }

  /** Requires an earlier successful call to {@link leasesOf} for the same container. */
  add(lease: HeldLease): void {
    this.#loadShardForUpdate(lease).push(lease);
    this.#mark(lease.ip, 1);
  }

  /** Removes a lease returned by {@link leasesOf}. */
  delete(lease: HeldLease): void {
    const leases = this.#loadShardForUpdate(lease);
    const at = leases.findIndex(({ ip }) => equalIp(ip, lease.ip));
    if (at >= 0) leases.splice(at, 1);
    this.#mark(lease.ip, 0);
  }

  /**
   * Writes pending changes, then sets the directory's modification time. The time matches the header only after that
   * last step, so an index left half-written by a crash is detected as stale.
   */
  save(directory: NetworkDirectory, bootId: string): void {
    if (!this.#fromScan && this.#changedPages.size === 0) return;
    const stat = this.#files.stat(directory.path);
    if (stat === undefined) return;
    const stamp = stat.modifiedNs - STAMP_AGE_NS;
    if (this.#fromScan) this.#clear({ boot: bootId, inode: stat.inode, modifiedNs: 0n, shards: [] });
    for (const shard of this.#changedShards) this.#writeShard(shard);
    for (const page of this.#changedPages) this.#writePage(page);
    const shards = [...this.#existingShards];
    this.#write(HEADER, encodeHeader({ boot: bootId, inode: stat.inode, modifiedNs: stamp, shards }));
    this.#files.touch(directory.path, stamp);
  }

  /** Invalidates the header before removing the other index files. */
  #clear(header: IndexHeader): void {
    this.#files.makeDirectory(this.#path, 0o700);
    this.#write(HEADER, encodeHeader(header));
    for (const name of this.#files.list(this.#path)) {
      if (name !== HEADER) this.#files.remove(`${this.#path}/${name}`);
    }
  }

  #writeShard(shard: number): void {
    const leases = this.#shards.get(shard) ?? [];
    if (leases.length > 0) {
      this.#write(shardFile(shard), encodeLeases(leases));
      this.#existingShards.add(shard);
    } else {
      this.#files.remove(`${this.#path}/${shardFile(shard)}`);
      this.#existingShards.delete(shard);
    }
  }

  #writePage(name: string): void {
    const page = this.#pages.get(name) ?? EMPTY;
    const length = page.lastIndexOf(1) + 1;
    if (length > 0) this.#write(name, page.subarray(0, length));
    else this.#files.remove(`${this.#path}/${name}`);
  }

  #write(name: string, content: string | Uint8Array): void {
    this.#files.write(`${this.#path}/${name}`, content);
  }

  #loadShard(shard: number): HeldLease[] | undefined {
    const known = this.#shards.get(shard);
    if (known !== undefined) return known;
    const loaded = this.#existingShards.has(shard) ? readShard(this.#files, `${this.#path}/${shardFile(shard)}`) : [];
    if (loaded !== undefined) this.#shards.set(shard, loaded);
    return loaded;
  }

  #loadShardForUpdate({ holder }: HeldLease): HeldLease[] {
    const shard = shardOf(holder.id);
    const leases = this.#loadShard(shard);
    if (leases === undefined) throw new Error(`lease index changed before its file ${shardFile(shard)} could be read`);
    this.#changedShards.add(shard);
    return leases;
  }

  #mark(ip: Ip, used: 0 | 1): void {
    this.#loadPage(ip)[offsetInPage(ip.value)] = used;
    this.#changedPages.add(pageOf(ip));
  }

  #loadPage(ip: Ip): Uint8Array {
    const name = pageOf(ip);
    const known = this.#pages.get(name);
    if (known !== undefined) return known;
    const page = new Uint8Array(PAGE);
    const stored = this.#fromScan ? undefined : tryRead(() => this.#files.read(`${this.#path}/${name}`, PAGE));
    if (stored !== undefined) page.set(stored);
    this.#pages.set(name, page);
    return page;
  }
}

/** Returns true if an index exists and has a different boot ID. */
export function isFromEarlierBoot(files: Files, path: string, bootId: string): boolean {
  const header = readHeader(files, path);
  return header !== undefined && header.boot !== bootId;
}

/**
 * Returns the leases in `held` that are left over from a previous boot. A lease qualifies if that boot's index lists it
 * with the same holder and its file has not been rewritten since. Unindexed leases never qualify.
 */
export function findPreviousBootLeases(
  files: Files,
  path: string,
  directory: NetworkDirectory,
  bootId: string,
  held: readonly HeldLease[],
): readonly HeldLease[] {
  const savedAt = files.stat(`${path}/${HEADER}`)?.modifiedNs;
  if (savedAt === undefined || !isFromEarlierBoot(files, path, bootId)) return [];
  const known = new Map<string, HeldLease>();
  for (const name of files.list(path).filter(isShardFile)) {
    for (const lease of readShard(files, `${path}/${name}`) ?? []) known.set(formatIp(lease.ip), lease);
  }
  return held.filter(({ ip, holder }) => {
    const before = known.get(formatIp(ip));
    if (before === undefined || !sameHolder(before.holder, holder)) return false;
    const writtenAt = directory.writtenAt(ip);
    return writtenAt !== undefined && writtenAt <= savedAt;
  });
}

function shardOf(id: string): number {
  return Bun.hash.crc32(id) % SHARDS;
}

function shardFile(shard: number): string {
  return `${SHARD_PREFIX}${shard}`;
}

function isShardFile(name: string): boolean {
  return name.startsWith(SHARD_PREFIX);
}

function pageOf({ family, value }: Ip): string {
  return `used-${formatIp({ family, value: (value >> PAGE_BITS) << PAGE_BITS })}`;
}

function offsetInPage(value: bigint): number {
  return Number(value & PAGE_MASK);
}

function readHeader(files: Files, path: string): IndexHeader | undefined {
  return tryRead(() => decodeHeader(files.read(`${path}/${HEADER}`, PAGE) ?? EMPTY));
}

function readShard(files: Files, path: string): HeldLease[] | undefined {
  return tryRead(() => decodeLeases(files.read(path) ?? EMPTY));
}

/** Treats an unreadable index file as missing, because the index can be rebuilt. */
function tryRead<T>(read: () => T | undefined): T | undefined {
  return tryOr(read, undefined);
}

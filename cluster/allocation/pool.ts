import {
  addressBits,
  type Family,
  formatPrefix,
  type Ip,
  networkPrefix,
  type Prefix,
  parsePrefix,
  prefixSize,
} from "../../lib/address.ts";
import type { Overlay } from "../networks/cluster.ts";
import { blockNumberOf, listStaticAddresses } from "../networks/flat.ts";
import { type Lane, laneStart } from "../networks/lane.ts";
import { blockCount, overlayRange } from "../networks/subnet.ts";
import { countTaken, highestFree, isTaken, lowestFree, release, type TakenNumbers, take, takeAll } from "./interval.ts";
import type { OverlayNetwork } from "./network.ts";

/**
 * An immutable pool of blocks: tunnel endpoint addresses or overlay subnets. Blocks are numbered from the start of the
 * range. By default, each node gets the lowest free block, as in DC/OS.
 */
export interface Pool {
  /** Names the pool in the configuration: `vtep_subnet`, `overlay dcos subnet`. */
  readonly key: string;
  readonly space: Prefix;
  /** Prefix length of a block. Endpoints use /32 or /128. */
  readonly length: number;
  /** The lowest and highest allocatable block numbers. */
  readonly min: bigint;
  readonly max: bigint;
  readonly taken: TakenNumbers;
  /** The blocks that are allocated last, because static addresses reduce their capacity. */
  readonly crowded?: readonly bigint[];
}

export interface PoolUsage {
  readonly key: string;
  readonly space: string;
  readonly size: bigint;
  readonly used: bigint;
}

/** Returns the key of an overlay's subnet pool, or of the endpoint pool if `overlay` is omitted. */
export function poolKey(family: Family, overlay?: string): string {
  const suffix = family === 6 ? "6" : "";
  return overlay === undefined ? `vtep_subnet${suffix}` : `overlay ${overlay} subnet${suffix}`;
}

/** Creates the configuration's address pools with no blocks allocated, indexed by pool key. */
export function createEmptyPools(network: OverlayNetwork): Map<string, Pool> {
  const pools = [createEndpointPool(network.vtepSubnet, 4)];
  if (network.vtepSubnet6 !== undefined) pools.push(createEndpointPool(network.vtepSubnet6, 6));
  for (const overlay of network.overlays) {
    pools.push(...([4, 6] as const).flatMap((family) => createSubnetPools(overlay, family)));
  }
  return new Map(pools.map((pool) => [pool.key, pool]));
}

export interface BlockOrder {
  /** The default is `bottom`. */
  readonly from?: "bottom" | "top" | Lane | undefined;
  /** Blocks that forgotten nodes had, starting with the earliest release. Their containers may still use them. */
  readonly released?: readonly Prefix[] | undefined;
  /** The block that the requesting node had before it was forgotten. */
  readonly previous?: Prefix | undefined;
}

/** Allocates a free block and returns it with the updated pool. Returns undefined if the pool is exhausted. */
export function allocateBlock(
  pool: Pool,
  { from = "bottom", released = [], previous }: BlockOrder = {},
): { readonly block: Prefix; readonly rest: Pool } | undefined {
  const listFree = (blocks: readonly Prefix[]): bigint[] =>
    blocks
      .flatMap((block) => blockNumber(pool, block) ?? [])
      .filter((each) => each >= pool.min && each <= pool.max && !isTaken(pool.taken, each));
  const reusable = listFree(released);
  const used = takeAll(pool.taken, reusable);
  const number =
    listFree(previous === undefined ? [] : [previous])[0] ??
    findFree(pool, takeAll(used, pool.crowded ?? []), from) ??
    findFree(pool, used, from) ??
    // Another master would also choose the earliest release.
    (typeof from === "number" ? findFree(pool, pool.taken, from) : reusable[0]);
  if (number === undefined) return undefined;
  return { block: blockAt(pool, number), rest: { ...pool, taken: take(pool.taken, number) } };
}

function findFree({ min, max }: Pool, taken: TakenNumbers, from: NonNullable<BlockOrder["from"]>): bigint | undefined {
  const [lowest, highest] = [lowestFree(taken, min, max), highestFree(taken, min, max)];
  if (typeof from !== "number" || lowest === undefined || highest === undefined)
    return from === "top" ? highest : lowest;
  // The lowest free block comes last, because a master without a lane takes it next.
  return highestFree(taken, lowest + 1n, laneStart(from, lowest, highest)) ?? highest;
}

/** Returns an error message if `block` is not a valid block of this pool. */
export function blockProblem(pool: Pool, block: Prefix): string | undefined {
  const number = blockNumber(pool, block);
  if (number !== undefined && number >= pool.min && number <= pool.max) return undefined;
  return `${formatPrefix(block)} is not an allocatable /${pool.length} in ${formatPrefix(pool.space)}`;
}

/** Returns the pool with `block` allocated, or undefined if that block is invalid or in use. */
export function reserve(pool: Pool, block: Prefix): Pool | undefined {
  const number = blockNumber(pool, block);
  if (number === undefined || blockProblem(pool, block) !== undefined || isTaken(pool.taken, number)) return undefined;
  return { ...pool, taken: take(pool.taken, number) };
}

/** Returns the pool with `block` released. Throws if it was not allocated, which indicates a bug. */
export function releaseBlock(pool: Pool, block: Prefix): Pool {
  const number = blockNumber(pool, block);
  if (number === undefined) throw new Error(`${formatPrefix(block)} is not in pool ${pool.key}`);
  return { ...pool, taken: release(pool.taken, number) };
}

export function summarizeUsage(pool: Pool): PoolUsage {
  const { key, space, min, max, taken } = pool;
  return { key, space: formatPrefix(space), size: max - min + 1n, used: countTaken(taken) };
}

/** Converts an address to an endpoint pool block. */
export function endpointBlock(ip: Ip): Prefix {
  return { ip, length: addressBits(ip.family) };
}

/** Excludes the network and broadcast addresses. As in DC/OS, IPv6 pools also exclude their first and last address. */
function createEndpointPool(space: Prefix, family: Family): Pool {
  const max = prefixSize(space) - 2n;
  return { key: poolKey(family), space: networkPrefix(space), length: addressBits(family), min: 1n, max, taken: [] };
}

function createSubnetPools(overlay: Overlay, family: Family): Pool[] {
  const range = overlayRange(overlay, family);
  if (range === undefined) return [];
  const space = networkPrefix(overlay.dynamic === undefined ? range.subnet : parsePrefix(overlay.dynamic));
  const length = range.nodeLength;
  const max = blockCount(space, length) - 1n;
  const crowded = listStaticAddresses(overlay)
    .map((ip) => blockNumberOf(space, length, ip))
    .filter((number) => number >= 0n && number <= max);
  const key = poolKey(family, overlay.name);
  return [{ key, space, length, min: 0n, max, taken: [], ...(crowded.length > 0 && { crowded }) }];
}

function blockAt({ space, length }: Pool, number: bigint): Prefix {
  const { family, value } = space.ip;
  return { ip: { family, value: value + (number << BigInt(addressBits(family) - length)) }, length };
}

/** Returns undefined if `block` has the wrong length or family, starts before the pool, or is misaligned. */
function blockNumber({ space, length }: Pool, block: Prefix): bigint | undefined {
  const { family, value } = space.ip;
  if (block.length !== length || block.ip.family !== family || block.ip.value < value) return undefined;
  const offset = block.ip.value - value;
  const bits = BigInt(addressBits(family) - length);
  return (offset >> bits) << bits === offset ? offset >> bits : undefined;
}

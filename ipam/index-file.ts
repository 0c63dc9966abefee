import { formatIp, tryParseIp } from "../lib/address.ts";
import type { HeldLease } from "./directory.ts";

/** Identifies the boot and directory state for which a lease index is valid. */
export interface IndexHeader {
  /** Boot ID at the time the index was written. */
  readonly boot: string;
  /** Inode of the network's directory. */
  readonly inode: bigint;
  /** Modification time of the network's directory in Unix nanoseconds, or 0 while the index is being rebuilt. */
  readonly modifiedNs: bigint;
  /** The numbers of the index shards that have a file. The list reveals a shard file that was lost. */
  readonly shards: readonly number[];
}

const VERSION = 1;
const decoder = new TextDecoder();

export function encodeHeader({ boot, inode, modifiedNs, shards }: IndexHeader): string {
  return withChecksum([VERSION, boot, `${inode}`, `${modifiedNs}`, shards]);
}

/** Returns undefined if the header is corrupt or has a different version. */
export function decodeHeader(bytes: Uint8Array): IndexHeader | undefined {
  const [version, boot, inode, modifiedNs, shards] = parseChecksummedList(bytes) ?? [];
  if (version !== VERSION || typeof boot !== "string" || !isInteger(inode) || !isInteger(modifiedNs)) return undefined;
  if (!Array.isArray(shards) || !shards.every((shard) => typeof shard === "number")) return undefined;
  return { boot, inode: BigInt(inode), modifiedNs: BigInt(modifiedNs), shards };
}

/** Encodes leases as a checksum line and a JSON array of [address, container ID, interface name or null]. */
export function encodeLeases(leases: readonly HeldLease[]): string {
  return withChecksum(leases.map(({ ip, holder }) => [formatIp(ip), holder.id, holder.ifname ?? null]));
}

/** Returns undefined if the data is corrupt. */
export function decodeLeases(bytes: Uint8Array): HeldLease[] | undefined {
  const leases = parseChecksummedList(bytes)?.map(decodeRow);
  return leases?.every((lease) => lease !== undefined) ? leases : undefined;
}

function decodeRow(row: unknown): HeldLease | undefined {
  if (!Array.isArray(row)) return undefined;
  const [address, id, ifname]: unknown[] = row;
  const ip = typeof address === "string" ? tryParseIp(address) : undefined;
  if (ip === undefined || typeof id !== "string") return undefined;
  if (ifname === null) return { ip, holder: { id, ifname: undefined } };
  return typeof ifname === "string" ? { ip, holder: { id, ifname } } : undefined;
}

function isInteger(value: unknown): value is string {
  return typeof value === "string" && /^-?\d{1,20}$/.test(value);
}

/** Prepends a checksum line, so that a truncated file cannot pass as a shorter list of leases. */
function withChecksum(list: readonly unknown[]): string {
  const body = JSON.stringify(list);
  return `${checksum(body)}\n${body}`;
}

function parseChecksummedList(bytes: Uint8Array): unknown[] | undefined {
  const content = decoder.decode(bytes);
  const separator = content.indexOf("\n");
  const body = content.slice(separator + 1);
  if (separator < 0 || content.slice(0, separator) !== checksum(body)) return undefined;
  const list: unknown = JSON.parse(body);
  return Array.isArray(list) ? list : undefined;
}

function checksum(body: string): string {
  return Bun.hash.crc32(body).toString(16);
}

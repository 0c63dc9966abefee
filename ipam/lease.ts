import { NetError } from "../lib/error.ts";

/** The container interface that requests addresses. */
export interface Owner {
  readonly id: string;
  readonly ifname: string;
}

/**
 * The owner recorded in a lease file. `ifname` is undefined for legacy leases, because early host-local releases wrote
 * only the container ID.
 */
export interface Holder {
  readonly id: string;
  readonly ifname: string | undefined;
}

/** Maximum size of a lease file in bytes. Larger files are not treated as leases. */
export const LEASE_LIMIT = 4096;

const utf8 = new TextEncoder();
const decoder = new TextDecoder();

/**
 * Encodes a lease in the reference plugin's format (plugins/ipam/host-local/backend/disk): container ID, CRLF and
 * interface name, without a trailing newline. Throws `invalid` if the format cannot represent the owner.
 */
export function encodeLease({ id, ifname }: Owner): string {
  const content = `${id}\r\n${ifname}`;
  if (/^\S+$/.test(id) && /^\S+$/.test(ifname) && utf8.encode(content).length <= LEASE_LIMIT) return content;
  throw new NetError("invalid", {
    tried: `write a lease for container ${JSON.stringify(id.slice(0, 100))}, interface ${JSON.stringify(ifname.slice(0, 20))}`,
    reason: `the container ID and interface name must be non-empty, contain no whitespace and total at most ${LEASE_LIMIT} bytes`,
  });
}

/** Returns undefined for an empty file, which a crash between creating and writing it can leave behind. */
export function decodeLease(bytes: Uint8Array): Holder | undefined {
  const content = decoder.decode(bytes).trim();
  if (content === "") return undefined;
  const separator = content.indexOf("\r\n");
  if (separator < 0) return { id: content, ifname: undefined };
  return { id: content.slice(0, separator), ifname: content.slice(separator + 2) };
}

export function sameHolder(a: Holder, b: Holder): boolean {
  return a.id === b.id && a.ifname === b.ifname;
}

/**
 * Selects a container's leases for `ifname`, falling back to its legacy leases if the interface has none. If `ifname`
 * is undefined, returns all leases.
 */
export function leasesForInterface<T extends { readonly holder: Holder }>(
  leases: readonly T[],
  ifname: string | undefined,
): readonly T[] {
  if (ifname === undefined) return leases;
  const own = leases.filter(({ holder }) => holder.ifname === ifname);
  return own.length > 0 ? own : leases.filter(({ holder }) => holder.ifname === undefined);
}

import { CANARY_NAME } from "./agent-ports.ts";

/** The CNI attachment that owns a firewall element. */
export interface Owner {
  readonly network: string;
  readonly containerId: string;
  readonly ifname: string;
}

/**
 * nftables comments are limited to 128 bytes (NFTNL_UDATA_COMMENT_MAXLEN). A comment must hold the network name, the
 * container ID, two spaces and a 15-byte interface name. Common IDs fit in full: 64 hex digits, or 73 characters for a
 * nested Mesos container.
 */
const NETWORK_LIMIT = 36;
const CONTAINER_LIMIT = 75;
/** Number of SHA-256 hex digits appended to a truncated value. */
const HASH_DIGITS = 16;

/**
 * Returns the element comment `network container interface`, which lets DEL, CHECK and GC find elements without an
 * address. Truncated fields end in a hash, so each owner has a unique comment.
 */
export function ownerComment(owner: Owner): string {
  const ifname = /^[\w.@-]+$/.test(owner.ifname) ? owner.ifname : digest(owner.ifname).slice(1);
  return `${networkComment(owner.network)}${shorten(owner.containerId, CONTAINER_LIMIT)} ${ifname}`;
}

/** Returns true if the comment has the format of {@link ownerComment}. */
export function isOwnerComment(comment: string | undefined): comment is string {
  return comment !== undefined && /^[\w.-]+ [\w.-]+ [\w.@-]+$/.test(comment);
}

/** Returns the comment prefix that is unique to `network`. */
export function networkComment(network: string): string {
  return `${shorten(network, NETWORK_LIMIT)} `;
}

/** Returns true if two owner comments identify the same container, on any network. */
export function isSameContainer(a: string | undefined, b: string): boolean {
  const container = b.split(" ")[1];
  return container !== undefined && a?.split(" ")[1] === container;
}

/** Returns true if the Docker driver owns the element. Its comment has an endpoint ID, not a container ID. */
export function isDockerOwner(comment: string | undefined): boolean {
  return /^\S+ [0-9a-f]{64} docker$/.test(comment ?? "");
}

/** Returns true if the agent's canary owns the element. */
export function isCanaryOwner(comment: string | undefined): boolean {
  return comment?.split(" ")[1] === CANARY_NAME;
}

/** Describes an owner for error messages: `container 6b9c… (eth0 on network dcos)`. */
export function describeHolder(comment: string | undefined): string {
  const [network, container, ifname] = (comment ?? "").split(" ");
  if (ifname === undefined) return `an unmanaged firewall element (${comment ?? "without comment"})`;
  if (isDockerOwner(comment)) {
    return `a Docker container (endpoint ${container?.slice(0, 12)} on network ${network?.replace(/\.docker$/, "")})`;
  }
  return `container ${container} (${ifname} on network ${network})`;
}

/**
 * Returns `text` if it is shorter than `limit`. Otherwise returns exactly `limit` characters that end in a hash. An
 * unchanged value is always shorter than a truncated value, so the two cannot collide.
 */
export function shorten(text: string, limit: number): string {
  return text.length < limit ? text : `${text.slice(0, limit - HASH_DIGITS - 1)}.${digest(text)}`;
}

/** Returns the first 16 hex digits of the SHA-256 hash. */
export function digest(text: string): string {
  return Bun.CryptoHasher.hash("sha256", text, "hex").slice(0, HASH_DIGITS);
}

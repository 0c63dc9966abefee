import type { Kernel, Link } from "../kernel/kernel.ts";
import { contains, type Ip, tryParseIp } from "../lib/address.ts";
import { CANARY_NAME } from "./agent-ports.ts";
import type { FirewallElement } from "./commands.ts";
import { isOwnerComment, ownerComment } from "./owner.ts";

/** The kernel's alias length limit. An alias of this length may be truncated and cannot reliably identify a holder. */
const MAX_ALIAS = 255;

/** Determines which owners of firewall elements are still attached. Reads the links and routes once, on first use. */
export class Holders {
  readonly #kernel: Kernel;
  #cachedLinks: readonly Link[] | undefined;
  #indexByHolder: ReadonlyMap<string, number> | undefined;
  #mayBeHeld: ((ip: Ip) => boolean) | undefined;

  constructor(kernel: Kernel) {
    this.#kernel = kernel;
  }

  /**
   * Returns true if the owner of `elements` disappeared without DEL, for example after the runtime crashed or lost its
   * state. A container counts as running in three cases: a link alias names the container, the bridge port in one of
   * its elements still exists, or its address is routed to a link whose owner cannot be identified.
   */
  isGone(comment: string | undefined, elements: readonly FirewallElement[]): boolean {
    if (!isOwnerComment(comment) || this.linkIndex(comment) !== undefined) return false;
    const addresses = elements.flatMap(elementAddresses);
    if (addresses.length === 0) return !elements.some(({ key }) => this.#links.some(({ name }) => name === key[0]));
    this.#mayBeHeld ??= createUnknownHolderCheck(this.#kernel, this.#links);
    return !addresses.some(this.#mayBeHeld);
  }

  /** Returns the index of the link whose alias names the owner, if any. */
  linkIndex(comment: string): number | undefined {
    this.#indexByHolder ??= new Map(
      this.#links.flatMap(({ alias, index }) => parseAlias(alias).map((holder) => [holder, index] as const)),
    );
    return this.#indexByHolder.get(comment) ?? this.#indexByHolder.get(parseContainerId(comment));
  }

  hasLink(index: number): boolean {
    return this.#links.some((link) => link.index === index);
  }

  get #links(): readonly Link[] {
    this.#cachedLinks ??= this.#kernel.links();
    return this.#cachedLinks;
  }
}

/** Returns the CNI owner comment or Docker endpoint ID in a link alias, if any. */
function parseAlias(alias: string | undefined): string[] {
  const [aliasPrefix, network, containerId, ifname] = alias?.split(" ") ?? [];
  if (aliasPrefix === CANARY_NAME) return [CANARY_NAME];
  if (aliasPrefix === "dcos-net-docker" && network !== undefined) return [network];
  if (aliasPrefix !== "dcos-net" || network === undefined || containerId === undefined || ifname === undefined)
    return [];
  return [ownerComment({ network, containerId, ifname })];
}

/**
 * Returns a predicate that tests whether an unidentified container may hold an address. The predicate is true if the
 * address is routed to a non-bridge device, or to a bridge that has a port with a missing or truncated alias.
 */
function createUnknownHolderCheck(kernel: Kernel, links: readonly Link[]): (ip: Ip) => boolean {
  const routes = kernel.routes({}).filter(({ dst }) => dst.length > 0);
  return (ip) => {
    const [route] = routes
      .filter(({ dst }) => dst.ip.family === ip.family && contains(dst, ip))
      .sort((a, b) => b.dst.length - a.dst.length);
    if (route === undefined) return false;
    const device = links.find(({ name }) => name === route.dev);
    if (device?.kind !== "bridge") return device !== undefined;
    const ports = links.filter(({ master }) => master === device.index);
    return ports.some(({ alias }) => alias?.startsWith("dcos-net") !== true || alias.length >= MAX_ALIAS);
  };
}

/** Extracts the container's address from a map value, or from the key of a verdict map. */
export function elementAddresses({ key, data }: FirewallElement): Ip[] {
  const [address] = [data[0], ...key].flatMap((field) => (field && tryParseIp(field)) || []);
  return address === undefined ? [] : [address];
}

function parseContainerId(comment: string): string {
  return comment.split(" ")[1] ?? "";
}

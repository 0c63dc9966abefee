import type { Kernel } from "../kernel/kernel.ts";
import { contains, type Ip, tryParseIp } from "../lib/address.ts";
import type { HeldElement } from "./commands.ts";
import { ownerComment } from "./owner.ts";

/** The kernel's alias length limit. An alias of this length may be truncated and cannot reliably identify a holder. */
const MAX_ALIAS = 255;

/**
 * Returns a predicate for containers that disappeared without DEL, for example after the runtime crashed or lost its
 * state. A container counts as running if a link alias names it, or if a link created by another plugin could belong to
 * it. In all other cases, the container is gone.
 */
export function createStaleHolderCheck(
  kernel: Kernel,
  held: readonly HeldElement[],
): (comment: string | undefined) => boolean {
  let linkState: { readonly named: ReadonlySet<string>; readonly unnamed: (ip: Ip) => boolean } | undefined;
  return (comment) => {
    if (comment === undefined || comment.split(" ").length !== 3) return false;
    linkState ??= { named: listAliasedHolders(kernel), unnamed: createUnknownHolderCheck(kernel) };
    const { named, unnamed } = linkState;
    const own = held.filter((element) => element.comment === comment).flatMap(addressOf);
    return !named.has(comment) && !named.has(parseContainerId(comment)) && !own.some(unnamed);
  };
}

/** Returns the CNI owner comments and Docker endpoint IDs found in link aliases. */
function listAliasedHolders(kernel: Kernel): Set<string> {
  return new Set(
    kernel.links().flatMap(({ alias }) => {
      const [aliasPrefix, ...names] = alias?.split(" ") ?? [];
      const [network, containerId, ifname] = names;
      if (aliasPrefix === "dcos-net-docker" && network !== undefined) return network;
      if (aliasPrefix !== "dcos-net" || network === undefined || containerId === undefined || ifname === undefined)
        return [];
      return ownerComment({ network, containerId, ifname });
    }),
  );
}

/**
 * Returns a predicate for addresses that an unidentified container may hold. This is the case if the address is routed
 * to a non-bridge device, or to a bridge that has a port with a missing or truncated alias.
 */
function createUnknownHolderCheck(kernel: Kernel): (ip: Ip) => boolean {
  const links = kernel.links();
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
function addressOf({ key, data }: HeldElement): Ip[] {
  const [address] = [data[0], ...key].flatMap((field) => (field && tryParseIp(field)) || []);
  return address === undefined ? [] : [address];
}

function parseContainerId(comment: string): string {
  return comment.split(" ")[1] ?? "";
}

import type { Kernel } from "../kernel/kernel.ts";
import { contains, type Ip, tryParseIp } from "../lib/address.ts";
import type { HeldElement } from "./commands.ts";
import { ownerComment } from "./owner.ts";

/** Longest alias that the kernel keeps: a longer one is cut, and names no holder for sure. */
const MAX_ALIAS = 255;

/**
 * Tells which of a table's holders are gone without a DEL: the runtime has lost its memory, or the namespace went with
 * a crash. The host's end of a container names it, so a holder is gone when no link does, and none without a name, of
 * another plugin, could be his. In doubt he is alive.
 */
export function goneHolders(kernel: Kernel, held: readonly HeldElement[]): (comment: string | undefined) => boolean {
  let living: { readonly named: ReadonlySet<string>; readonly unnamed: (ip: Ip) => boolean } | undefined;
  return (comment) => {
    if (comment === undefined || comment.split(" ").length !== 3) return false;
    living ??= { named: namedHolders(kernel), unnamed: unnamedLinks(kernel) };
    const { named, unnamed } = living;
    const own = held.filter((element) => element.comment === comment).flatMap(addressOf);
    return !named.has(comment) && !named.has(containerIn(comment)) && !own.some(unnamed);
  };
}

/** The comments of CNI containers, and the ids of Docker's endpoints, that links name. */
function namedHolders(kernel: Kernel): Set<string> {
  return new Set(
    kernel.links().flatMap(({ alias }) => {
      const [maker, ...names] = alias?.split(" ") ?? [];
      const [network, containerId, ifname] = names;
      if (maker === "dcos-net-docker" && network !== undefined) return network;
      if (maker !== "dcos-net" || network === undefined || containerId === undefined || ifname === undefined) return [];
      return ownerComment({ network, containerId, ifname });
    }),
  );
}

/** Whether a container that no link names may have this address: what the address is routed to is no bridge, or a
 *  bridge with a port whose name is missing or cut. */
function unnamedLinks(kernel: Kernel): (ip: Ip) => boolean {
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

/** The container's address: what a map leads to, or the key of an element that leads to a chain. */
function addressOf({ key, data }: HeldElement): Ip[] {
  const [address] = [data[0], ...key].flatMap((field) => (field && tryParseIp(field)) || []);
  return address === undefined ? [] : [address];
}

function containerIn(comment: string): string {
  return comment.split(" ")[1] ?? "";
}

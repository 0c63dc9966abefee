import type { Kernel } from "../../kernel/kernel.ts";
import { hostPrefix, networkPrefix, type Prefix } from "../../lib/address.ts";
import { isPhysical } from "../../lib/net/physical-link.ts";

/** Lists the host's own addresses, and the subnets of the bridges that do not lead to other machines. */
export function listLocalClients(kernel: Pick<Kernel, "links" | "addresses" | "routes">): Prefix[] {
  const links = kernel.links();
  const cabled = new Set(links.filter(isPhysical).map(({ master }) => master));
  const routed = new Set(kernel.routes().flatMap(({ dst, dev }) => (dst.length === 0 ? (dev ?? []) : [])));
  const isLocal = ({ name, kind, index, loopback }: (typeof links)[number]): boolean =>
    loopback || (kind === "bridge" && !cabled.has(index) && !routed.has(name));
  const local = new Set(links.filter(isLocal).map(({ name }) => name));
  return kernel
    .addresses()
    .map(({ dev, address, scope }) =>
      local.has(dev) && scope !== "link" ? networkPrefix(address) : hostPrefix(address.ip),
    );
}

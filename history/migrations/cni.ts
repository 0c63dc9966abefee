import type { Kernel } from "../../kernel/kernel.ts";
import { overlaps, type Prefix } from "../../lib/address.ts";

const MAX_LINK_NAME = 15;

/**
 * Before 0.3.0, `cni config` truncated a long bridge name. Returns that name if this network, and no other, uses it.
 * The network's file may be empty, because the shell truncates it when the user redirects the sample there. A route to
 * one of `subnets` through the bridge therefore also shows that the network exists.
 */
export function findTruncatedBridge(
  name: string,
  subnets: readonly Prefix[],
  networks: readonly { readonly name: string; readonly bridge?: string | undefined }[],
  kernel: Pick<Kernel, "routes">,
): string | undefined {
  const truncated = `cni-${name}`.slice(0, MAX_LINK_NAME);
  const users = networks.filter(({ bridge }) => bridge === truncated);
  const exists =
    users.length > 0 ||
    kernel.routes().some(({ dev, dst }) => dev === truncated && subnets.some((subnet) => overlaps(subnet, dst)));
  return exists && users.every((user) => user.name === name) ? truncated : undefined;
}

/** Before 0.5.0, the manifest of `cni install` always listed `loopback`, also if the plugin replaced no file. */
export function isUnrequestedEntry({ name, saved }: { readonly name: string; readonly saved: boolean }): boolean {
  return name === "loopback" && !saved;
}

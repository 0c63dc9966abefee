import { formatList } from "../lib/log.ts";
import type { LocalNetworkEntry } from "../overlay/api/networks.ts";

/** Describes a runtime's network that uses the dcos driver, but belongs to no overlay. */
export function describeLocalNetwork(
  runtime: "Docker" | "Podman",
  { name, subnets, command }: Pick<LocalNetworkEntry, "name" | "subnets" | "command">,
): { readonly object: string; readonly cause: string; readonly remedy: string } {
  return {
    object: `${runtime} network ${name}`,
    cause: `the network (${formatList(subnets)}) is local to this host, so other hosts reach its containers only through published ports`,
    remedy: `for a cluster network, remove the network's containers and run \`${command}\``,
  };
}

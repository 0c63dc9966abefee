import type { Link } from "../../kernel/kernel.ts";
import { isInstalled, uninstallPlugins } from "../cni-install.ts";
import { count } from "../output.ts";
import type { Host } from "./host.ts";
import type { ManagedResource } from "./resource.ts";

/** The host's ends of the containers that our CNI plugins have connected, on whatever network. */
export function connected({ kernel }: Pick<Host, "kernel">): readonly Link[] {
  return kernel.links().filter(({ kind, alias }) => kind === "veth" && alias?.startsWith("dcos-net ") === true);
}

/** The links of containers, which go with them. Forced, they go before the containers. */
export function containerResources(host: Host): ManagedResource[] {
  const links = connected(host);
  if (links.length === 0) return [];
  return [
    {
      what: count(links.length, "container link"),
      inUse: "containers that run have them",
      remove: () => {
        const operations = links.map(({ name }) => ({ do: "link.delete", dev: name }) as const);
        // One that ends meanwhile takes its link with it.
        host.kernel.attempt(operations);
        const left = connected(host).length;
        if (left > 0) throw new Error(`${left} are still there`);
      },
    },
  ];
}

/** The plugins that `cni install` has put into a directory. The runtime needs them to disconnect what they have
 *  connected: without them it can't end a container, and the link, the address and the host ports stay taken. */
export function pluginResources(host: Host, dir: string): ManagedResource[] {
  if (!isInstalled(dir)) return [];
  const links = connected(host).length;
  return [
    {
      what: `CNI plugins in ${dir}`,
      ...(links === 0 ? {} : { inUse: `${count(links, "container")} can't be disconnected without them` }),
      remove: () => void uninstallPlugins(dir),
    },
  ];
}

import type { Host } from "../../agent/cleanup/host.ts";
import type { ManagedResource } from "../../agent/cleanup/resource.ts";
import { formatCount } from "../../agent/cli/output.ts";
import { isAgentPort } from "../../firewall/agent-ports.ts";
import type { Link } from "../../kernel/kernel.ts";
import { formatList } from "../../lib/log.ts";
import { isOverlayBridge } from "../../overlay/guard/bridges.ts";
import { isInstalled, uninstallPlugins } from "../cni-install.ts";

const MAX_NAMED_CONTAINERS = 5;

/** Returns the host-side veth links of all containers attached by the dcos-net CNI plugins. */
export function listContainerLinks({ kernel }: Pick<Host, "kernel">): readonly Link[] {
  return kernel.links().filter(({ kind, alias }) => kind === "veth" && alias?.startsWith("dcos-net ") === true);
}

/** Returns true if a container is attached to the CNI bridge or the Docker bridge of an overlay. */
export function hasOverlayContainers({ kernel }: Pick<Host, "kernel">): boolean {
  const links = kernel.links();
  const bridges = new Set(links.flatMap((link) => (isOverlayBridge(link) ? link.index : [])));
  return links.some((link) => link.master !== undefined && bridges.has(link.master) && !isAgentPort(link));
}

/**
 * Lists the containers' links as one resource. A link normally disappears with its container, so only a forced cleanup
 * removes the links.
 */
export function containerResources(host: Host): ManagedResource[] {
  const links = listContainerLinks(host);
  if (links.length === 0) return [];
  return [
    {
      what: formatCount(links.length, "container link"),
      inUse: `in use by running containers: ${nameContainers(links)}`,
      remove: () => {
        const operations = links.map(({ name }) => ({ do: "link.delete", dev: name }) as const);
        // Ignore failures: a container that exits in the meantime removes its own link.
        host.kernel.attempt(operations);
        const remaining = listContainerLinks(host).length;
        if (remaining > 0) throw new Error(`${formatCount(remaining, "container link")} could not be deleted`);
      },
    },
  ];
}

function nameContainers(links: readonly Link[]): string {
  const names = links.map(({ alias = "" }) => {
    const [, network, id = ""] = alias.split(" ");
    // Docker and Podman show and accept the first 12 digits of an ID.
    return `${/^[0-9a-f]{64}$/.test(id) ? id.slice(0, 12) : id} on ${network}`;
  });
  return formatList([...new Set(names)], MAX_NAMED_CONTAINERS);
}

/**
 * Returns the plugins that `cni install` installed. They count as in use while containers are attached, because the
 * runtime needs them to release a stopped container's link, address and host ports.
 */
export function pluginResources(host: Host, dir: string): ManagedResource[] {
  if (!isInstalled(dir)) return [];
  // The alias is "dcos-net NETWORK CONTAINER INTERFACE", and a container has a link for each network.
  const { size } = new Set(listContainerLinks(host).map(({ alias }) => alias?.split(" ")[2]));
  return [
    {
      what: `CNI plugins in ${dir}`,
      ...(size === 0 ? {} : { inUse: `needed to disconnect ${formatCount(size, "container")}` }),
      // Another path may lead to the same directory.
      remove: () => void (isInstalled(dir) && uninstallPlugins(dir)),
    },
  ];
}

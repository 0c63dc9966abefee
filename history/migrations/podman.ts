import { networkAlias } from "../../cni/container-link.ts";
import { locateRecord } from "../../cni/named-container.ts";
import { OWN_IPAM, type PodmanNetwork } from "../../containers/netavark/network.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { type ContainerRecord, recordDirectory } from "../../lib/host/container-records.ts";
import type { Files } from "../../lib/storage/files.ts";

// Podman keeps its network definitions and runs the netavark plugin without an agent, so no numbered migration can
// convert this data.

const SHORT_ID_LENGTH = 12;

interface RegisteredNames {
  find(containerId: string, network: PodmanNetwork): Readonly<Record<"names" | "addresses", readonly string[]>>;
}

/** Up to release a8c58f30, `create` ignored the fields that it did not support, and kept Podman's IPAM driver. */
export function hasUncheckedFields({ ipam_options: ipam }: PodmanNetwork): boolean {
  return ipam?.["driver"] !== OWN_IPAM;
}

/**
 * Writes the missing records of a single-host network. Release a8c58f30 gave its containers only task files, whose
 * domain a new container does not search.
 */
export function adoptContainers(
  { files, kernel }: { readonly files: Files; readonly kernel: Kernel },
  { run_dir }: { readonly run_dir: string },
  network: PodmanNetwork,
  registered: RegisteredNames,
): void {
  const prefix = networkAlias(network.name);
  for (const { name: link, alias } of kernel.links()) {
    if (!alias?.startsWith(prefix)) continue;
    const [containerId = "", ifname = ""] = alias.slice(prefix.length).split(" ");
    const paths = locateRecord({ network: network.name, containerId, ifname }, recordDirectory(run_dir), "record");
    if (files.stat(paths.active) !== undefined) continue;
    const { names, addresses } = registered.find(containerId, network);
    const [name, ...others] = names;
    if (name === undefined || addresses.length === 0) continue;
    const id = containerId.slice(0, SHORT_ID_LENGTH);
    const aliases = [id, ...others].sort();
    const record: ContainerRecord = { id, name, runtime: "podman", network: network.name, addresses, aliases, link };
    files.makeDirectory(paths.directory);
    files.replace(paths.active, `${JSON.stringify(record)}\n`, 0o644);
  }
}

import { networkAlias } from "../../cni/container-link.ts";
import { locateRecord } from "../../cni/named-container.ts";
import { type ContainerRecord, recordDirectory } from "../../lib/host/container-records.ts";
import type { PluginConfig, PluginHost } from "./host.ts";
import type { ContainerNames } from "./names.ts";
import type { PodmanNetwork } from "./network.ts";

const SHORT_ID_LENGTH = 12;

/**
 * Writes the missing records of a single-host network. Release a8c58f30 gave its containers only task files, whose
 * domain a new container does not search.
 */
export function adoptContainers(
  { files, kernel }: Pick<PluginHost, "files" | "kernel">,
  { run_dir }: Pick<PluginConfig, "run_dir">,
  network: PodmanNetwork,
  registered: Pick<ContainerNames, "find">,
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

import type { NodeEntry } from "../../agent/http/nodes.ts";
import type { ApiState } from "../../agent/http/state.ts";
import { compareText } from "../../lib/text/compare.ts";
import { type DaemonHost, HOST_METADATA_STATE } from "../agent/state.ts";

/** Adds the unmigrated hosts that only the publisher knows. */
export async function addUnmigratedHosts(state: ApiState, nodes: readonly NodeEntry[]): Promise<NodeEntry[]> {
  const hosts = new Map((await HOST_METADATA_STATE.read(state)?.daemonHosts())?.map((host) => [host.private_ip, host]));
  const entries = nodes.map((entry) => addDaemonMetadata(entry, hosts.get(entry.private_ip)));
  for (const { addresses } of entries) for (const address of addresses) hosts.delete(address);
  const unmigrated = [...hosts.values()].map((host): NodeEntry => {
    return { ...host, id: "", status: "unknown", addresses: [host.private_ip], unmigrated: true };
  });
  return [...entries, ...unmigrated.sort((a, b) => compareText(a.hostname, b.hostname))];
}

/**
 * Only the daemon describes a host that has an allocation but no agent, or whose migration was undone. A host with
 * an outdated journal publishes no public addresses.
 */
function addDaemonMetadata(entry: NodeEntry, host: DaemonHost | undefined): NodeEntry {
  if (host === undefined) return entry;
  if (entry.updated === undefined || (entry.status !== "alive" && entry.updated < host.updated))
    return { ...entry, ...host };
  return entry.public_ips.length === 0 ? { ...entry, public_ips: host.public_ips } : entry;
}

import { bridgeName } from "../cluster/networks/subnet.ts";
import { attachmentAlias, networkAlias } from "../cni/container-link.ts";
import type { HeldLease } from "../ipam/directory.ts";
import type { LeaseStore } from "../ipam/store.ts";
import type { Link } from "../kernel/kernel.ts";

/** An ADD that is still running can have a lease and no link. */
const MIN_AGE_MS = 60_000;

/**
 * Returns the leases of an overlay whose container has no link on this host. Returns undefined if that cannot be
 * determined: the network has no overlay bridge, or another plugin has attached a container to it. `now` is Unix time
 * in milliseconds.
 */
export function findLeakedLeases(
  store: Pick<LeaseStore, "network" | "writtenAt">,
  leases: readonly HeldLease[],
  links: readonly Pick<Link, "name" | "index" | "master" | "alias">[],
  now: number,
): HeldLease[] | undefined {
  const { network } = store;
  const bridge = links.find(({ name }) => name === bridgeName("m", network));
  if (bridge === undefined) return undefined;
  if (links.some(({ master, alias }) => master === bridge.index && alias?.startsWith("dcos-net") !== true))
    return undefined;
  const aliases = new Set(links.flatMap(({ alias }) => (alias?.startsWith(networkAlias(network)) ? alias : [])));
  return leases.filter(({ ip, holder: { id, ifname } }) => {
    // A lease without an interface name comes from another plugin.
    if (ifname === undefined || aliases.has(attachmentAlias({ network, containerId: id, ifname }))) return false;
    const writtenNs = store.writtenAt(ip);
    return writtenNs !== undefined && now - Number(writtenNs / 1_000_000n) > MIN_AGE_MS;
  });
}

import { readProtocol } from "../../../cluster/membership/protocol.ts";
import type { Cluster } from "../../../cluster/networks/cluster.ts";
import { listRanges } from "../../../cluster/networks/ranges.ts";
import type { Snapshot } from "../../../facts/view.ts";
import type { Task } from "../../../inventory/task.ts";
import { formatService } from "../../../inventory/workload.ts";
import { contains, formatIp, parseIp } from "../../../lib/address.ts";
import { compareText } from "../../../lib/text/compare.ts";
import { listUnderlayAddresses } from "../routing.ts";
import type { Unencrypted } from "../status.ts";

const MAX_LISTED = 1000;

export function listUnencrypted({ inventory, nodes }: Snapshot, cluster: Cluster, mode: string): Unencrypted {
  const ranges = listRanges(cluster.overlays);
  const isOnOverlay = ({ addresses, mode }: Task): boolean =>
    mode !== "host" && addresses.some(({ address }) => ranges.some((range) => contains(range, parseIp(address))));
  const exposed = [...inventory.registrations.values()].filter(
    ({ body }) => body.ports.length > 0 && !isOnOverlay(body),
  );
  const services = [...Map.groupBy(exposed, formatService)]
    .sort(([one], [other]) => compareText(one, other))
    .flatMap(([, [task, ...others]]) =>
      task === undefined ? [] : { name: task.service, framework: task.group, tasks: 1 + others.length },
    );
  const addresses = cluster.nodes.flatMap((node) => {
    const body = nodes.get(node.name)?.fact.body;
    const tunneled = new Set(listUnderlayAddresses(node).map(({ ip }) => formatIp(ip)));
    const known = new Set([...(body?.tunnelSources ?? []), ...(body?.encryption?.otherAddresses ?? [])]);
    return [...known.difference(tunneled)].map((address) => ({ address, node: body?.name ?? node.name }));
  });
  const outdated = [...nodes.values()].flatMap(({ fact: { body } }) => (readProtocol(body) >= 2 ? [] : body.name));
  return {
    ...(mode === "required" && { outdatedNodes: outdated.sort(compareText).slice(0, MAX_LISTED) }),
    services: services.slice(0, MAX_LISTED),
    serviceCount: services.length,
    addresses: addresses.slice(0, MAX_LISTED),
    addressCount: addresses.length,
  };
}

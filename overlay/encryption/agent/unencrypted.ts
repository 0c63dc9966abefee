import type { Cluster } from "../../../cluster/networks/cluster.ts";
import { listRanges } from "../../../cluster/networks/ranges.ts";
import type { Snapshot } from "../../../facts/view.ts";
import type { Task } from "../../../inventory/task.ts";
import { contains, formatIp, parseIp } from "../../../lib/address.ts";
import { compareText } from "../../../lib/text/compare.ts";
import { listUnderlayAddresses } from "../routing.ts";
import type { Unencrypted } from "../status.ts";

const MAX_LISTED = 1000;

export function listUnencrypted({ tasks, nodes }: Snapshot, cluster: Cluster): Unencrypted {
  const ranges = listRanges(cluster.overlays);
  const isOnOverlay = ({ addresses, mode }: Task): boolean =>
    mode !== "host" && addresses.some(({ address }) => ranges.some((range) => contains(range, parseIp(address))));
  const exposed = [...tasks.values()].flatMap(({ body }) => (body.ports.length > 0 && !isOnOverlay(body) ? body : []));
  const services = [...Map.groupBy(exposed, ({ name, framework }) => `${name}.${framework.name}`)]
    .sort(([one], [other]) => compareText(one, other))
    .flatMap(([, [task, ...others]]) =>
      task === undefined ? [] : { name: task.name, framework: task.framework.name, tasks: 1 + others.length },
    );
  const addresses = cluster.nodes.flatMap((node) => {
    const body = nodes.get(node.name)?.fact.body;
    const tunneled = new Set(listUnderlayAddresses(node).map(({ ip }) => formatIp(ip)));
    const known = new Set([...(body?.tunnelSources ?? []), ...(body?.encryption?.otherAddresses ?? [])]);
    return [...known.difference(tunneled)].map((address) => ({ address, node: body?.name ?? node.name }));
  });
  return {
    services: services.slice(0, MAX_LISTED),
    serviceCount: services.length,
    addresses: addresses.slice(0, MAX_LISTED),
    addressCount: addresses.length,
  };
}

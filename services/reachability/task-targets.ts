import type { Cluster, ClusterNode } from "../../cluster/networks/cluster.ts";
import { findOverlayContaining } from "../../cluster/networks/subnet.ts";
import type { WorkloadFact } from "../../facts/fact.ts";
import { selectReach } from "../../inventory/reach.ts";
import { listRecordAddresses } from "../../inventory/record.ts";
import { isPoolTask, type Task } from "../../inventory/task.ts";
import { contains, type Ip, parseIp } from "../../lib/address.ts";
import { isOpenOverlay } from "../../overlay/canary.ts";

/** The port for containers that declare none. It is closed nearly everywhere, so the container's kernel refuses it. */
const DISCARD_PORT = 9;

/** The address and port at which a workload is probed. */
export interface TaskTarget {
  readonly ip: Ip;
  readonly port: number;
  /** A container's declared port, a closed port of a container that declares none, or a port of the host. */
  readonly kind: "port" | "address" | "host-port";
  /** True if the task is useless to this node without an answer, even if it has never given one. */
  readonly mustAnswer: boolean;
}

export interface TargetScope {
  readonly node: string;
  /** The node's own addresses in canonical form. */
  readonly addresses: readonly string[];
  readonly subnets: ClusterNode["subnets"] | undefined;
  readonly cluster: Cluster | undefined;
  /** Returns true if a network policy would refuse or record a probe of a container address. */
  readonly isRestricted: (address: string) => boolean;
}

/**
 * Returns undefined if the container cannot be probed, and `replaced` if its static address has moved to another node.
 * A task can declare any address, so only its node's addresses are probed.
 */
export function selectTarget({ body }: WorkloadFact, scope: TargetScope): TaskTarget | "replaced" | undefined {
  const { node, cluster } = scope;
  if (body.tasks[0] !== undefined && body.tasks[0].state !== "running") return undefined;
  const addresses = listRecordAddresses(body).filter((address) => !scope.addresses.includes(address));
  if (addresses.some((address) => (cluster?.staticNodes?.get(address) ?? node) !== node)) return "replaced";
  if (addresses.some(scope.isRestricted)) return undefined;
  const listeners = listListeners(body.tasks);
  for (const { address, port, isEssential } of [...listeners, ...addresses.map(toClosedPort)]) {
    const ip = parseIp(address);
    if (ip.family !== 4) continue;
    if (scope.addresses.includes(address)) return { ip, port, kind: "host-port", mustAnswer: isEssential };
    const overlay = cluster && findOverlayContaining(cluster.overlays, ip);
    const subnet = overlay && scope.subnets?.get(overlay.name)?.v4;
    if (overlay === undefined || subnet === undefined || !contains(subnet, ip)) continue;
    const kind = listeners.some((each) => each.address === address) ? "port" : "address";
    return { ip, port, kind, mustAnswer: isEssential && isOpenOverlay(overlay) };
  }
  return undefined;
}

interface Listener {
  readonly address: string;
  readonly port: number;
  /** True if all of the task's virtual IPs depend on the port. */
  readonly isEssential: boolean;
}

function toClosedPort(address: string): Listener {
  return { address, port: DISCARD_PORT, isEssential: false };
}

/** Lists the TCP ports as the load balancer reaches them, with the ports of virtual IPs first. */
function listListeners(tasks: readonly Task[]): Listener[] {
  const all = tasks.flatMap((task) => task.ports.map((declared) => ({ task, declared })));
  const labeled = all.filter(({ declared }) => declared.vips.length > 0);
  const hasOnePort =
    new Set(labeled.map(({ declared: { protocol, host, container } }) => `${protocol} ${host} ${container}`)).size ===
    1;
  return [...new Set([...labeled, ...all])].flatMap(({ task, declared }) => {
    const { addresses, port } = selectReach(task, declared, { isOwn: false });
    if (declared.protocol !== "tcp" || port === undefined) return [];
    // One process serves all ports of a pool.
    const isEssential = declared.vips.length > 0 && (hasOnePort || isPoolTask(task));
    return addresses.map((address) => ({ address, port, isEssential }));
  });
}

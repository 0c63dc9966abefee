import type { Cluster, ClusterNode } from "../../cluster/networks/cluster.ts";
import { findOverlayContaining } from "../../cluster/networks/subnet.ts";
import { selectReach } from "../../facts/reach.ts";
import type { HostedFact } from "../../facts/view.ts";
import { contains, type Ip, parseIp } from "../../lib/address.ts";
import { isOpenOverlay } from "../../overlay/canary.ts";

/** The port for containers that declare none. It is closed nearly everywhere, so the container's kernel refuses it. */
const DISCARD_PORT = 9;

/** The address and port at which a task or endpoint is probed. */
export interface TaskTarget {
  readonly ip: Ip;
  readonly port: number;
  /**
   * - `backend`: a port with a virtual IP on an open overlay, which every node must be able to reach.
   * - `port`: another declared port of a container, which a firewall may block.
   * - `address`: a container without a declared TCP port.
   * - `host-port`: a port at the host's address.
   */
  readonly kind: "backend" | "port" | "address" | "host-port";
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
 * A task can declare any address, so only those of its own node are probed.
 */
export function selectTarget(fact: HostedFact, scope: TargetScope): TaskTarget | "replaced" | undefined {
  const { node, cluster } = scope;
  if (fact.kind === "task" && fact.body.state !== "running") return undefined;
  const addresses = listAddresses(fact).filter((address) => !scope.addresses.includes(address));
  if (addresses.some((address) => (cluster?.staticNodes?.get(address) ?? node) !== node)) return "replaced";
  if (addresses.some(scope.isRestricted)) return undefined;
  const listeners = listListeners(fact);
  for (const { address, port, hasVip } of [...listeners, ...addresses.map(toClosedPort)]) {
    const ip = parseIp(address);
    if (ip.family !== 4) continue;
    if (scope.addresses.includes(address)) return { ip, port, kind: "host-port" };
    const overlay = cluster && findOverlayContaining(cluster.overlays, ip);
    const subnet = overlay && scope.subnets?.get(overlay.name)?.v4;
    if (overlay === undefined || subnet === undefined || !contains(subnet, ip)) continue;
    if (listeners.every((each) => each.address !== address)) return { ip, port, kind: "address" };
    return { ip, port, kind: hasVip && isOpenOverlay(overlay) ? "backend" : "port" };
  }
  return undefined;
}

interface Listener {
  readonly address: string;
  readonly port: number;
  readonly hasVip: boolean;
}

function toClosedPort(address: string): Listener {
  return { address, port: DISCARD_PORT, hasVip: false };
}

function listAddresses({ kind, body }: HostedFact): string[] {
  return kind === "task"
    ? body.addresses.map(({ address }) => address)
    : body.networks.flatMap((each) => each.addresses);
}

/** Lists the TCP ports as the load balancer reaches them, with the ports of virtual IPs first. */
function listListeners({ kind, body }: HostedFact): Listener[] {
  if (kind !== "task") return [];
  const listeners = body.ports.flatMap((declared) => {
    const { addresses, port } = selectReach(body, declared, { isOwn: false });
    if (declared.protocol !== "tcp" || port === undefined) return [];
    return addresses.map((address) => ({ address, port, hasVip: declared.vips.length > 0 }));
  });
  return listeners.sort((a, b) => Number(b.hasVip) - Number(a.hasVip));
}

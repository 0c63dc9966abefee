import type { Task } from "../inventory/task.ts";
import type { Kernel } from "../kernel/kernel.ts";
import { contains, parseIp } from "../lib/address.ts";
import type { DataplaneKind } from "./dataplane.ts";

/**
 * Returns true for a local task on a bridge that Docker itself manages, if the data plane can use its host ports.
 *
 * Docker closes the container addresses on such a bridge to some local clients: to containers on its other bridges, to
 * the task itself, and since Docker 28 to all containers that connect directly, as they do with the `socket` data plane.
 * The host port is open to them. After DNAT, it works only if Docker's userland proxy listens there.
 */
export function needsDockerHostPorts(kernel: Kernel, dataplane: DataplaneKind, task: Task): boolean {
  if (task.runtime !== "docker" || task.ports.every(({ host }) => host === undefined)) return false;
  const bridge = findDockerBridge(kernel, task);
  if (bridge === undefined) return false;
  // Docker sets route_localnet on its bridges exactly if the proxy is disabled.
  return dataplane === "socket" || kernel.sysctl(`net/ipv4/conf/${bridge}/route_localnet`) !== "1";
}

/** The bridges of dcos-net have an alias. Names do not help, because DC/OS lets Docker manage `d-dcos`. */
function findDockerBridge(kernel: Kernel, { addresses }: Task): string | undefined {
  const ips = addresses.map(({ address }) => parseIp(address));
  const gateways = kernel.addresses().filter(({ address }) => ips.some((ip) => contains(address, ip)));
  const links = gateways.flatMap(({ dev }) => kernel.link(dev) ?? []);
  return links.every(({ kind, alias }) => kind === "bridge" && alias === undefined) ? links[0]?.name : undefined;
}

import { statSync } from "node:fs";
import type { RegisteredTask, Task } from "../../../inventory/task.ts";
import type { Kernel } from "../../../kernel/kernel.ts";
import { type Destination, SocketDiag } from "../../../kernel/sockets/diag.ts";
import { type L7State, listBackendEntries } from "../../../l7lb/report.ts";
import { parseIp } from "../../../lib/address.ts";
import { uncountableError } from "../count.ts";

/**
 * Counts HAProxy's connections to drained tasks. The count comes from the kernel, because HAProxy's statistics omit the
 * workers from before a reload, and attribute a connection to whichever server now has its slot.
 */
export async function countProxyConnections(
  kernel: Kernel,
  l7: L7State,
  tasks: readonly RegisteredTask[],
): Promise<number> {
  const ids = new Set(tasks.map(({ body }) => body.id));
  const addresses = new Set(tasks.flatMap(({ body }) => [...body.agent.addresses, ...listAddresses(body)]));
  // An earlier worker can have connections to a task that no backend lists any longer.
  const destinations = tasks.flatMap(({ body }) => listEndpoints(body));
  const users = new Set<number>();
  for (const pool of l7.pools()) {
    const balancer = pool.balancer();
    if (balancer?.listeners === undefined) throw uncountableError(`the state of pool ${pool.name} is unknown`);
    const servers = listBackendEntries(pool).flatMap((backend) => backend.servers);
    for (const { task, ip, port, weight, haproxy } of servers) {
      if (!ids.has(task) || !addresses.has(ip)) continue;
      if (weight > 0 || haproxy === "differs") throw uncountableError(`pool ${pool.name} has not applied the drain`);
      destinations.push({ ip: parseIp(ip), port });
    }
    for (const { pid } of await balancer.workers()) {
      const user = statSync(`/proc/${pid}`, { throwIfNoEntry: false })?.uid;
      if (user !== undefined) users.add(user);
    }
  }
  if (users.size === 0) throw uncountableError("HAProxy has no worker");
  using sockets = kernel.enter(() => SocketDiag.open());
  // A drain does not move the connections of other programs.
  return sockets.ownersOfConnectionsTo(destinations).filter((user) => users.has(user)).length;
}

function listAddresses({ addresses }: Task): string[] {
  return addresses.map(({ address }) => address);
}

function listEndpoints(task: Task): Destination[] {
  const at = (addresses: readonly string[], port: number | undefined): Destination[] =>
    port === undefined ? [] : addresses.map((address) => ({ ip: parseIp(address), port }));
  return task.ports.flatMap(({ container, host }) => [
    ...at(listAddresses(task), container),
    ...at(task.agent.addresses, host),
  ]);
}

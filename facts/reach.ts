import { type Ip, parseIp } from "../lib/address.ts";
import type { Task, TaskPort } from "./task.ts";

// Selects the addresses and ports at which tasks are reachable. Shared by DNS and both load balancers.

/** An address and port at which a task is reachable. */
export interface TaskEndpoint {
  readonly ip: Ip;
  /** 1 … 65535. */
  readonly port: number;
}

/** One way to reach a task: canonical addresses, and a function that returns the port number to use with them. */
export interface Reach {
  readonly addresses: readonly string[];
  readonly portOf: (port: TaskPort) => number | undefined;
}

/** Reaches a task through host ports, with one node address per family. */
export function reachViaNode({ agent, mode }: Task): Reach {
  return {
    addresses: oneOfEachFamily(agent.addresses),
    portOf: ({ host, container }) => host ?? (mode === "host" ? container : undefined),
  };
}

/** Reaches a task at its container addresses, which may be routable only on its node. */
export function reachViaContainer({ addresses }: Task): Reach {
  return { addresses: addresses.map(({ address }) => address), portOf: ({ container }) => container };
}

/** Chooses one way for remote clients to reach all of a task's ports. Uses the node if any port is mapped. */
export function reachFromRemote(task: Task): Reach {
  const isMapped = task.ports.some(({ host }) => host !== undefined);
  return isMapped || task.addresses.length === 0 ? reachViaNode(task) : reachViaContainer(task);
}

/**
 * Returns the backend endpoints for a task port, like dcos_l4lb_mesos_poller:backends/3. `isOwn` marks a local task.
 * - A remote mapped port uses the node address, because the container address may not be routable.
 * - A local mapped port uses the container address, because DNAT applies only once.
 * - A Docker mapping uses the node address, so that a container can reach itself through the mapping, unless
 *   `bypassesDocker` is set.
 * - A host-mode port uses the node address.
 * - Any other port uses all container addresses.
 *
 * The result has at most one node address per family. Unlike DC/OS, mapped ports also use IPv6 if both the node and the
 * container have an IPv6 address.
 */
export function taskEndpoints(task: Task, port: TaskPort, isOwn: boolean, bypassesDocker = false): TaskEndpoint[] {
  const { host, container } = port;
  const containers = reachViaContainer(task).addresses;
  const nodes = reachViaNode(task).addresses;
  const own = oneOfEachFamily(containers);
  if (task.mode === "host") return toEndpoints(own.length > 0 ? own : nodes, container ?? host);
  if (host === undefined) return toEndpoints(containers, container);
  if (isOwn && (bypassesDocker || task.runtime !== "docker") && container !== undefined && own.length > 0)
    return toEndpoints(own, container);
  return toEndpoints(
    nodes.filter((address) => !isV6(address) || own.some(isV6)),
    host,
  );
}

function toEndpoints(addresses: readonly string[], port: number | undefined): TaskEndpoint[] {
  return port === undefined ? [] : addresses.map((address) => ({ ip: parseIp(address), port }));
}

function oneOfEachFamily(addresses: readonly string[]): readonly string[] {
  if (addresses.length < 2) return addresses;
  const [v4, v6] = [addresses.find((address) => !isV6(address)), addresses.find(isV6)];
  return [v4, v6].flatMap((address) => address ?? []);
}

function isV6(address: string): boolean {
  return address.includes(":");
}

import { prefer } from "./reachable.ts";
import type { Task, TaskAddress, TaskPort } from "./task.ts";

// Selects the addresses and ports at which this node reaches tasks. Shared by DNS and both load balancers.

/** Canonical addresses, and the port number to use with them. */
export interface Reach {
  readonly addresses: readonly string[];
  /** Undefined if the port is not served at these addresses. */
  readonly port: number | undefined;
}

/** The rule for a port that has both a host port and a container port. */
export type Route =
  /** Always the node, as for `agentip` names. */
  | "node"
  /** Always the container, even if only its node can reach it, as for `containerip` names. */
  | "container"
  /** The same for all ports, as for `autoip` names, whose clients choose the port: the node if any port is mapped. */
  | "task"
  | Balancer;

/** A load balancer chooses for each port. */
export interface Balancer {
  /** True if the task runs on this node. */
  readonly isOwn: boolean;
  /** Applies marathon-lb's rule: a task on a container network is reached at its own address. */
  readonly followsMode?: boolean;
}

/** Selects the addresses of one port of a task, or those of the whole task if `port` is undefined. */
export function selectReach(task: Task, port: TaskPort | undefined, route: Route): Reach {
  const candidates = listContainerAddresses(task, port);
  if (route === "container") return atContainer(candidates, port);
  if (typeof route !== "string") return selectAddresses(task, port, candidates, route);
  const isMapped = task.ports.some(({ host }) => host !== undefined);
  if (route === "node" || isMapped || task.addresses.length === 0) return atNode(task, port);
  return atContainer(candidates.filter(isUsable), port);
}

/** Selects the addresses to which a load balancer may send one port's traffic. */
export function selectBackend(task: Task, port: TaskPort, route: Route): Reach {
  const reach = selectReach(task, port, route);
  if (task.unprotected === undefined) return reach;
  return { ...reach, addresses: reach.addresses.filter((address) => isProtected(task, address)) };
}

/** Returns the reason if only the required encryption keeps a load balancer from a port. */
export function explainUnprotected(task: Task, port: TaskPort, route: Route) {
  if (task.unprotected === undefined || selectBackend(task, port, route).addresses.length > 0) return undefined;
  const [address] = selectReach(task, port, route).addresses;
  if (address === undefined) return undefined;
  return {
    problem: `encryption is required, but the tunnel to the task's node does not carry its address ${address}`,
    remedy: "attach the task to an overlay, or publish its port on an address of its node",
  };
}

function isProtected({ unprotected }: Task, address: string): boolean {
  return unprotected?.includes(address) !== true;
}

/**
 * Follows dcos_l4lb_mesos_poller:backends/3, except for overlays and marathon-lb's rule. Unlike DC/OS, a mapped port
 * also uses IPv6 if both the node and the container have an IPv6 address.
 */
function selectAddresses(
  task: Task,
  port: TaskPort | undefined,
  candidates: readonly TaskAddress[],
  balancer: Balancer,
): Reach {
  const node = atNode(task, port);
  const own = atContainer(candidates, port).addresses;
  if (task.mode === "host")
    return { addresses: own.length > 0 ? oneOfEachFamily(own) : node.addresses, port: port?.container ?? port?.host };
  if (port?.host === undefined) return atContainer(candidates.filter(isUsable), port);
  if (port.container !== undefined && candidates.some((entry) => skipsHostPort(task, entry, balancer)))
    return { addresses: oneOfEachFamily(own), port: port.container };
  return { ...node, addresses: node.addresses.filter((address) => !isV6(address) || own.some(isV6)) };
}

function skipsHostPort(task: Task, { address, path }: TaskAddress, balancer: Balancer): boolean {
  const { mode, runtime } = task;
  if (!isProtected(task, address)) return false;
  if (path === "preferred") return true;
  // DNAT applies only once, so a connection to a virtual IP cannot also pass through a local host port.
  if (balancer.isOwn) return true;
  // A container network need not have a port mapper. A host port in a task file is the operator's choice.
  const isRouted = path === undefined || path === "overlay";
  return balancer.followsMode === true && mode === "container" && runtime !== "other" && isRouted;
}

/** Returns the addresses on the port's network. Overlay addresses take precedence, because all nodes route them. */
function listContainerAddresses(task: Task, port: TaskPort | undefined): readonly TaskAddress[] {
  if (task.addresses.length < 2) return task.addresses;
  const networks = port === undefined ? [] : listPortNetworks(task, port);
  const served = prefer(task.addresses, ({ network }) => network !== undefined && networks.includes(network));
  const isOverlay = ({ path }: TaskAddress): boolean => path === "overlay" || path === "preferred";
  // Another routed network can still supply an address family that the overlays lack.
  const isBest = (entry: TaskAddress): boolean =>
    isOverlay(entry) ||
    (entry.path === undefined &&
      !served.some((other) => isOverlay(other) && isV6(other.address) === isV6(entry.address)));
  return prefer(served, isBest);
}

/** Returns the values of a port's `network-name` labels, or nothing if the port is served on all networks. */
function listPortNetworks({ discovery }: Task, port: TaskPort): readonly string[] {
  const declared = (discovery?.ports ?? []).filter(
    ({ protocol, scope, number }) => protocol === port.protocol && number === port[scope],
  );
  const networks = prefer(declared, ({ name }) => name === port.name).map(({ network }) => network);
  return networks.every((network) => network !== undefined) ? networks : [];
}

function isUsable({ path }: TaskAddress): boolean {
  return path !== "conflict";
}

function atContainer(entries: readonly TaskAddress[], port: TaskPort | undefined): Reach {
  return { addresses: entries.map(({ address }) => address), port: port?.container };
}

function atNode({ agent, mode }: Task, port: TaskPort | undefined): Reach {
  return {
    addresses: oneOfEachFamily(agent.addresses),
    port: port?.host ?? (mode === "host" ? port?.container : undefined),
  };
}

function oneOfEachFamily(addresses: readonly string[]): readonly string[] {
  if (addresses.length < 2) return addresses;
  const [v4, v6] = [addresses.find((address) => !isV6(address)), addresses.find(isV6)];
  return [v4, v6].flatMap((address) => address ?? []);
}

function isV6(address: string): boolean {
  return address.includes(":");
}

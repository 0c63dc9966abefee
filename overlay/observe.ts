import type { Kernel, Link, LinkAddress, Route } from "../kernel/kernel.ts";
import { AGENT_TABLE, MAIN_TABLE } from "../kernel/object-keys.ts";
import type { KernelState } from "./plan.ts";
import { type DesiredState, ROUTE_PROTOCOL } from "./table.ts";

/** The kernel state needed to compute the desired state. */
export interface HostNetworkState {
  readonly links: readonly Link[];
  readonly addresses: readonly LinkAddress[];
  /** Routes in the main table. */
  readonly routes: readonly Route[];
  readonly ipv6: boolean;
}

export function readHostNetwork(kernel: Kernel): HostNetworkState {
  return { ...readHostLinks(kernel), routes: kernel.routes({ table: MAIN_TABLE }) };
}

export function readHostLinks(kernel: Kernel): Omit<HostNetworkState, "routes"> {
  return {
    links: kernel.links(),
    addresses: kernel.addresses(),
    ipv6: kernel.sysctl("net/ipv6/conf/all/forwarding") !== undefined,
  };
}

/** Reads the remaining kernel state needed for planning. */
export function observe(
  kernel: Kernel,
  hostNetwork: HostNetworkState,
  desired: DesiredState,
  isolation: KernelState["isolation"],
): KernelState {
  const vtep = hostNetwork.links.find((link) => link.name === desired.vtep?.name);
  return {
    ...observeLocally(kernel, hostNetwork, isolation),
    routes: [...hostNetwork.routes, ...kernel.routes({ table: AGENT_TABLE }), ...listUnreachableRoutes(kernel)],
    neighbors: vtep === undefined ? [] : kernel.neighbors(vtep.name),
    fdb: vtep?.kind === "vxlan" ? kernel.fdb(vtep.name) : [],
  };
}

/** Like {@link observe}, without the objects whose number grows with the cluster. */
export function observeLocally(
  kernel: Kernel,
  { links, addresses, routes, ipv6 }: HostNetworkState,
  isolation: KernelState["isolation"],
): KernelState {
  const rules = [...kernel.rules(4), ...(ipv6 ? kernel.rules(6) : [])];
  return { links, addresses, routes, rules, neighbors: [], fdb: [], sysctl: (path) => kernel.sysctl(path), isolation };
}

/** Lists the managed unreachable routes. */
export function listUnreachableRoutes(kernel: Kernel): Route[] {
  return [MAIN_TABLE, AGENT_TABLE]
    .flatMap((table) => kernel.routes({ table, unreachable: true }))
    .filter(({ protocol }) => protocol === ROUTE_PROTOCOL);
}

import type { Kernel, Link, LinkAddress, Route, StepwiseReader } from "../kernel/kernel.ts";
import { AGENT_TABLE, MAIN_TABLE } from "../kernel/packet-path/identifiers.ts";
import { runSteps, type Steps } from "../lib/scheduling/steps.ts";
import type { KernelState, PeerState } from "./plan.ts";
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
  return { ...observeLocally(kernel, hostNetwork, isolation), ...runSteps(observePeers(kernel, hostNetwork, desired)) };
}

export function* observePeers(
  { inSteps }: Kernel,
  { links, routes }: HostNetworkState,
  desired: DesiredState,
): Steps<PeerState> {
  const vtep = links.find((link) => link.name === desired.vtep?.name);
  return {
    routes: [...routes, ...(yield* inSteps.routes({ table: AGENT_TABLE })), ...(yield* readUnreachableRoutes(inSteps))],
    neighbors: vtep === undefined ? [] : yield* inSteps.neighbors(vtep.name),
    fdb: vtep?.kind === "vxlan" ? yield* inSteps.fdb(vtep.name) : [],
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
export function listUnreachableRoutes({ inSteps }: Kernel): Route[] {
  return runSteps(readUnreachableRoutes(inSteps));
}

function* readUnreachableRoutes(reader: StepwiseReader): Steps<Route[]> {
  const main = yield* reader.routes({ table: MAIN_TABLE, unreachable: true });
  const routes = [...main, ...(yield* reader.routes({ table: AGENT_TABLE, unreachable: true }))];
  return routes.filter(({ protocol }) => protocol === ROUTE_PROTOCOL);
}

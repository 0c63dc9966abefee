import type { Cluster, ClusterNode } from "../../cluster/networks/cluster.ts";
import type { Operation } from "../../kernel/kernel.ts";
import type { KernelState, Plan } from "../../overlay/plan.ts";
import { connectedRoute, planOverlay } from "../../overlay/plan.ts";
import { computeDesiredState, type DesiredState } from "../../overlay/table.ts";
import { parseDcosNodes } from "../support/cluster/dcos-nodes.ts";

/** One node's desired state in a cluster with both default overlays. */
export interface OverlayBench {
  readonly cluster: Cluster;
  readonly self: ClusterNode;
  readonly desired: DesiredState;
}

/** Builds the fixture from a nodes file with `peers` other nodes. */
export function overlayBench(peers: number): OverlayBench {
  const cluster = parseDcosNodes(nodesFile(peers + 1));
  const self = cluster.nodes[0];
  if (self === undefined) throw new Error("a cluster has at least one node");
  const underlay = { dev: "eth0", linkMtu: 1500, pathMtu: undefined };
  return { cluster, self, desired: computeDesiredState({ cluster, self, underlay, ipv6: true }) };
}

export function nodesFile(nodes: number): string {
  const list = Array.from({ length: nodes }, (_, index) => ({
    name: `node-${index}`,
    address: `10.${index >>> 16}.${(index >>> 8) & 255}.${index & 255}`,
  }));
  return JSON.stringify({ nodes: list });
}

/** Returns the initial sync's operations for an empty kernel, in plan order and without sysctls. */
export function firstSync({ desired }: OverlayBench): Operation[] {
  const plan = planOverlay(desired, EMPTY);
  return [...plan.links, ...plan.local, ...plan.peers];
}

/** Returns the plan for a kernel that is already in sync. */
export function quietPlan({ desired }: OverlayBench): Plan {
  return planOverlay(desired, settled(desired));
}

/** Returns a kernel state that matches the desired state. */
export function settled(desired: DesiredState): KernelState {
  const links = [...(desired.vtep === undefined ? [] : [desired.vtep]), ...desired.bridges];
  return {
    links: links.map((spec, position) => ({
      index: position + 2,
      name: spec.name,
      kind: spec.kind,
      mac: spec.mac ?? "",
      mtu: spec.mtu ?? 1500,
      up: true,
      loopback: false,
      running: true,
      promiscuous: false,
      alias: spec.alias,
      master: undefined,
      peer: undefined,
      vxlan: spec.kind === "vxlan" ? { vni: spec.vni, port: spec.port, learning: false, local: undefined } : undefined,
      bridge: spec.kind === "bridge" ? { vlanFiltering: false, active: true } : undefined,
      bridgePort: undefined,
    })),
    addresses: [...desired.addresses.values()].map(({ dev, address }) => ({
      dev,
      address,
      scope: "global" as const,
      broadcast: undefined,
      tentative: false,
      dadFailed: false,
    })),
    routes: [...desired.routes.values(), ...desired.addresses.values().map(connectedRoute)],
    rules: [...desired.rules.values()],
    neighbors: [...desired.neighbors.values()],
    fdb: [...desired.fdb.values()],
    sysctl: (path) => desired.sysctls.find((sysctl) => sysctl.path === path)?.value,
    isolation: desired.isolation.length > 0 ? "fits" : "absent",
  };
}

const EMPTY: KernelState = {
  links: [],
  addresses: [],
  routes: [],
  rules: [],
  neighbors: [],
  fdb: [],
  sysctl: () => "0",
  isolation: "absent",
};

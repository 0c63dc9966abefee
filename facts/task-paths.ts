import { createOverlayChangeTest, type OverlayPrefix } from "../inventory/merged/site.ts";
import { type AddressPath, findSource, type Task, type TaskAddress } from "../inventory/task.ts";
import { contains, formatIp, parseIp, parsePrefix, tryParseIp } from "../lib/address.ts";
import { memoWeak } from "../lib/collections/memo.ts";
import type { AssignmentBody } from "./kinds/assignment.ts";
import type { NodeBody } from "./kinds/node.ts";

/** A node's settings for reaching tasks. */
export interface ReachSettings {
  /** True if the operator's networks may span hosts that share a gateway address. */
  readonly assumesRouted: boolean;
  /** True if the load balancers use an overlay address even if the task has a host port. */
  readonly prefersOverlays: boolean;
  readonly requiresEncryption: boolean;
}

/** The properties of a node that decide how it reaches the addresses of other nodes' tasks. */
export interface Viewpoint extends ReachSettings {
  readonly addresses: readonly string[];
  /** The addresses of its interfaces outside the overlays, with prefix lengths. */
  readonly interfaces: readonly string[];
  readonly overlays: readonly OverlayPrefix[];
  /** The node's tunnel addresses. Empty if it has no overlays. */
  readonly tunnel: readonly string[];
}

/** The node on which a task runs. */
export interface TaskNode {
  readonly node: NodeBody;
  readonly assignment: AssignmentBody | undefined;
}

/** Every assignment lists all overlays of the cluster. */
export const listOverlayPrefixes = memoWeak(({ overlays, closed }: AssignmentBody): readonly OverlayPrefix[] => {
  const parse = (name: string, ranges: readonly (string | undefined)[]): OverlayPrefix[] =>
    ranges.flatMap((text) => (text === undefined ? [] : { name, prefix: parsePrefix(text) }));
  return [
    ...overlays.flatMap(({ name, range, range6 }) => parse(name, [range?.subnet, range6?.subnet])),
    ...(closed?.overlays ?? []).flatMap(({ name, v4, v6 }) => parse(name, [v4?.split(" ")[0], v6?.split(" ")[0]])),
  ];
});

export function buildViewpoint(
  node: NodeBody,
  assignment: AssignmentBody | undefined,
  settings: ReachSettings,
): Viewpoint {
  const overlays = assignment === undefined ? [] : listOverlayPrefixes(assignment);
  const { addresses, reserved } = node;
  const tunnel = listTunnelAddresses(assignment);
  return { addresses, interfaces: reserved?.interfaces ?? [], overlays, tunnel, ...settings };
}

/** Returns a test for the tasks whose paths can differ between two viewpoints. A new overlay affects only its range. */
export function createPathChangeTest(
  before: Viewpoint | undefined,
  after: Viewpoint | undefined,
): (task: Task) => boolean {
  if (!before || !after || !Bun.deepEquals({ ...before, overlays: [] }, { ...after, overlays: [] })) return () => true;
  const hasChanged = createOverlayChangeTest(before.overlays, after.overlays);
  return ({ addresses }) => addresses.some(({ address }) => hasChanged(address));
}

export function listTunnelAddresses(assignment: AssignmentBody | undefined): string[] {
  if (assignment?.vtep === undefined || listOverlayPrefixes(assignment).length === 0) return [];
  const { ip, ip6 } = assignment.vtep;
  return [ip, ip6 ?? []].flat().map((prefix) => formatIp(parsePrefix(prefix).ip));
}

/**
 * If encryption is required, lists the addresses of another node's task that the tunnel does not carry. A host that is
 * not a node has no tunnel, so its tasks are outside machines. So is a task file's address outside its node's bridges.
 */
export function addUnprotected(task: Task, from: Viewpoint, findNode: (task: Task) => TaskNode | undefined): Task {
  const { node, assignment } = (from.requiresEncryption && task.ports.length > 0 && findNode(task)) || {};
  if (node === undefined || node.addresses.some((address) => from.addresses.includes(address))) return task;
  const isOfNode = (address: string): boolean =>
    node.addresses.includes(address) || node.encryption?.otherAddresses?.includes(address) === true;
  const isTunneled = (address: string): boolean => {
    const hasFamily = address.includes(":") ? from.tunnel.length > 1 && assignment?.vtep?.ip6 : from.tunnel[0];
    return Boolean(hasFamily) && assignment?.vtep !== undefined && isOfNode(address);
  };
  const isOutside = (address: string): boolean =>
    findSource(task) === "file" &&
    !isOfNode(address) &&
    listGateways(address, node.reserved?.interfaces ?? [], node.addresses).length === 0;
  const own = task.addresses.filter((entry) => !isOnOverlay(entry, from));
  const unprotected = [...new Set([...own.map(({ address }) => address), ...task.agent.addresses])].filter(
    (address) => !isTunneled(address) && !isOutside(address),
  );
  return unprotected.length === 0 ? task : { ...task, unprotected };
}

/**
 * Adds the path to each address of another node's task. To save memory, returns the same object if the paths cannot
 * affect the choice in inventory/reach.ts, which is true of most tasks.
 */
export function addPaths(task: Task, from: Viewpoint, findHost: (task: Task) => NodeBody | undefined): Task {
  if (task.mode === "host" || task.agent.addresses.some((address) => from.addresses.includes(address))) return task;
  const onOverlay = task.addresses.filter((entry) => isOnOverlay(entry, from));
  const mapped = task.ports.filter(({ host }) => host !== undefined).length;
  const overlayPath = from.prefersOverlays ? "preferred" : "overlay";
  if (onOverlay.length === task.addresses.length && (overlayPath === "overlay" || mapped === 0)) return task;
  const host = onOverlay.length === task.addresses.length ? undefined : findHost(task);
  const usesOnlyHostPorts = onOverlay.length === 0 && task.mode === "bridge" && mapped === task.ports.length;
  if (usesOnlyHostPorts && !task.addresses.some(({ address }) => isInLocalSubnet(address, host))) return task;
  const addresses = task.addresses.map((entry): TaskAddress => {
    if (isConfinedToHost(entry.address, from, host)) return { ...entry, path: "conflict", isHostLocal: true };
    const path = onOverlay.includes(entry) ? overlayPath : findLocalPath(entry.address, from, host);
    return path === undefined ? entry : { ...entry, path };
  });
  // Until a joining node knows the overlays, every task of a node without `reserved` has the path `bridge`.
  const hasNoChoice = addresses.length === 1 && mapped === 0 && addresses[0]?.path === "bridge";
  return hasNoChoice || addresses.every(({ path }) => path === undefined) ? task : { ...task, addresses };
}

/** If encryption is required, containers also reach the addresses of other hosts through the tunnel. */
export function needsTunnel({ addresses }: Task, from: Viewpoint): boolean {
  return from.requiresEncryption || addresses.some((entry) => isOnOverlay(entry, from));
}

function isOnOverlay({ address }: TaskAddress, { overlays }: Viewpoint): boolean {
  const ip = parseIp(address);
  return overlays.some(({ prefix }) => contains(prefix, ip));
}

/** Returns undefined if nothing suggests that the address is confined to its host. */
function findLocalPath(address: string, from: Viewpoint, host: NodeBody | undefined): AddressPath | undefined {
  // The node has not listed its interfaces yet.
  if (host !== undefined && host.reserved === undefined) return "bridge";
  const here = listGateways(address, from.interfaces, from.addresses);
  const there = listGateways(address, host?.reserved?.interfaces ?? [], host?.addresses ?? []);
  // Two hosts with the same gateway address have separate copies of the network.
  if (here.some((gateway) => there.includes(gateway))) return from.assumesRouted ? "doubtful" : "conflict";
  return here.length + there.length > 0 ? "bridge" : undefined;
}

/** `task_reach` can declare a local network as routed, but no route leads past this node's own copy of the subnet. */
function isConfinedToHost(address: string, from: Viewpoint, host: NodeBody | undefined): boolean {
  if (!isInLocalSubnet(address, host)) return false;
  return !from.assumesRouted || listGateways(address, from.interfaces, from.addresses).length > 0;
}

/** Returns true if the node reports the address's network as existing only on its own host. */
export function isInLocalSubnet(address: string, host: NodeBody | undefined): boolean {
  const subnets = host?.reserved?.localSubnets;
  const ip = subnets && tryParseIp(address);
  return ip !== undefined && subnets?.some((subnet) => contains(parsePrefix(subnet), ip)) === true;
}

/** Returns a node's interfaces in the subnet of an address, unless that subnet connects the node to the cluster. */
function listGateways(address: string, interfaces: readonly string[], advertised: readonly string[]): string[] {
  if (interfaces.length === 0) return [];
  const ip = parseIp(address);
  const subnets = parseInterfaces(interfaces).filter(
    ({ subnet }) => contains(subnet, ip) && !advertised.some((own) => contains(subnet, parseIp(own))),
  );
  return subnets.map(({ text }) => text);
}

const parseInterfaces = memoWeak((interfaces: readonly string[]) =>
  interfaces.map((text) => ({ text, subnet: parsePrefix(text) })),
);

import type { Cluster, ClusterNode, Overlay } from "../cluster/networks/cluster.ts";
import { bridgeName, findOverlayContaining } from "../cluster/networks/subnet.ts";
import type { Operation } from "../kernel/kernel.ts";
import { addressKey, fdbKey, neighborKey, routeKey, ruleKey } from "../kernel/object-keys.ts";
import { AGENT_TABLE } from "../kernel/packet-path/identifiers.ts";
import { contains, equalIp, formatIp, formatPrefix, halves, hostPrefix, type Ip, type Prefix } from "../lib/address.ts";
import { WIREGUARD_DEVICE } from "./encryption/model.ts";
import { isEncryptedPeer } from "./encryption/routing.ts";
import type { Plan } from "./plan.ts";
import { type DesiredState, listRoutedPrefixes, remoteEndpoint, routeMetric, subnetGateway } from "./table.ts";

/** A kernel object on a packet's path. */
export interface TraceStep {
  /** A description of the object, in the style of the `ip` or `bridge` command. */
  readonly object: string;
  /** False if the object is missing or incorrect. */
  readonly present: boolean;
}

export interface Trace {
  /** Describes the address: `9.0.2.5 is in overlay dcos on node n2`. */
  readonly about: string;
  /** Objects in path order. Empty if the address does not use the overlay. */
  readonly steps: readonly TraceStep[];
  /** The first missing object, if any. */
  readonly missing: string | undefined;
}

export interface TraceInput {
  readonly cluster: Cluster;
  readonly self: ClusterNode;
  readonly desired: DesiredState;
  /** The plan for the current kernel state. Objects that it creates or corrects are reported as missing. */
  readonly plan: Plan;
}

/**
 * Lists the local kernel objects that carry a container's packets to `ip`. Pure. Uses the reconciliation plan, so
 * tracing and repair always agree.
 */
export function traceAddress(ip: Ip, input: TraceInput): Trace {
  const { about, objects } = explain(ip, input);
  const planned = plannedObjects(input.plan);
  const wanted = wantedObjects(input.desired);
  const steps = objects.map(({ id, object }) => ({ object, present: wanted(id) && !planned.has(formatObjectId(id)) }));
  return { about, steps, missing: steps.find((step) => !step.present)?.object };
}

/** Identifies an object in both the desired state and the plan. */
interface ObjectId {
  readonly kind: "link" | "address" | "route" | "rule" | "neighbor" | "fdb";
  /** A link name, or a key from kernel/object-keys.ts. */
  readonly key: string;
}

interface Step {
  readonly id: ObjectId;
  readonly object: string;
}

interface Explanation {
  readonly about: string;
  readonly objects: readonly Step[];
}

function explain(ip: Ip, input: TraceInput): Explanation {
  const { cluster, self } = input;
  const text = formatIp(ip);
  const overlay = findOverlayContaining(cluster.overlays, ip);
  if (overlay !== undefined) return explainOverlayAddress(ip, overlay, input);
  for (const node of cluster.nodes) {
    const nodeLabel = node === self ? "this node" : `node ${node.name}`;
    if (isVtep(node, ip)) {
      return {
        about: `${text} is the tunnel endpoint of ${nodeLabel}`,
        objects: node === self ? [] : buildTunnelSteps(node, ip, input),
      };
    }
    if (node.hasLeft) continue;
    if (equalIp(node.address, ip) || (node.address6 !== undefined && equalIp(node.address6, ip))) {
      return {
        about: `${text} is the underlay address of ${nodeLabel}`,
        objects: node === self ? [] : buildNodeAddressSteps(node, ip, input),
      };
    }
  }
  return { about: `${text} belongs to no overlay, tunnel endpoint or node of this cluster`, objects: [] };
}

function explainOverlayAddress(ip: Ip, overlay: Overlay, input: TraceInput): Explanation {
  const { cluster, self, desired } = input;
  if (overlay.static?.includes(formatIp(ip))) return explainStaticAddress(ip, overlay, input);
  const node = cluster.nodes.find((each) => findSubnetContaining(each, overlay, ip) !== undefined);
  const subnet = node === undefined ? undefined : findSubnetContaining(node, overlay, ip);
  if (node === undefined || subnet === undefined) {
    return { about: `${formatIp(ip)} is in overlay ${overlay.name}, in no node's subnet`, objects: [] };
  }
  const where = `${formatIp(ip)} is in overlay ${overlay.name} on`;
  if (node === self && overlay.gateway !== undefined) return { about: `${where} this node`, objects: [] };
  if (node === self && contains(halves(subnet)[1], ip))
    return { about: `${where} this node, in Docker's half`, objects: [] };
  if (node === self && desired.scope.isTunnelOnly) return { about: `${where} this node, in Mesos's half`, objects: [] };
  if (node === self && overlay.project !== undefined) return { about: `${where} this node`, objects: [] };
  if (node === self) return { about: `${where} this node`, objects: buildBridgeSteps(overlay, subnet) };
  const dst = listRoutedPrefixes(overlay, subnet).find((prefix) => contains(prefix, ip)) ?? subnet;
  return { about: `${where} node ${node.name}`, objects: buildRouteSteps(node, dst, input) };
}

function explainStaticAddress(ip: Ip, overlay: Overlay, input: TraceInput): Explanation {
  const { cluster, self } = input;
  const about = `${formatIp(ip)} is a static address of overlay ${overlay.name}`;
  const node = cluster.nodes.find(({ name }) => name === cluster.staticNodes?.get(formatIp(ip)));
  if (node === undefined) return { about: `${about} that no container has`, objects: [] };
  if (node === self) return { about: `${about} on this node`, objects: [] };
  return { about: `${about} on node ${node.name}`, objects: buildRouteSteps(node, hostPrefix(ip), input) };
}

function buildRouteSteps(node: ClusterNode, dst: Prefix, input: TraceInput, table?: number): Step[] {
  const gateway = vtepAddress(node, dst.ip);
  const isEncrypted = isEncryptedPeer(input.desired.encryption, node.name);
  const dev = isEncrypted ? WIREGUARD_DEVICE : input.desired.vtep?.name;
  if (gateway === undefined || dev === undefined) return [];
  const key = routeKey({ dst, ...(table && { table }), ...routeMetric(node, dst.ip.family, input.desired.scope) });
  const via = isEncrypted ? `dev ${dev}` : `via ${formatIp(gateway)} dev ${dev}`;
  const object = table ? `route ${formatIp(dst.ip)} ${via} table ${table}` : `route ${formatPrefix(dst)} ${via}`;
  const steps = [{ id: { kind: "route", key }, object } as const, ...buildTunnelSteps(node, gateway, input)];
  // A missing device explains the missing route, so it comes first.
  return isEncrypted && input.desired.wireguard === undefined ? steps.reverse() : steps;
}

function buildBridgeSteps(overlay: Overlay, subnet: Prefix): Step[] {
  const dev = bridgeName("m", overlay.name);
  const address = subnetGateway(subnet);
  return [
    { id: { kind: "link", key: dev }, object: `bridge ${dev}` },
    {
      id: { kind: "address", key: addressKey({ dev, address }) },
      object: `address ${formatPrefix(address)} dev ${dev}`,
    },
  ];
}

/** Returns the encapsulation steps: device, neighbor entry and FDB entry. */
function buildTunnelSteps(node: ClusterNode, endpoint: Ip, { desired, self }: TraceInput): Step[] {
  if (isEncryptedPeer(desired.encryption, node.name))
    return [{ id: { kind: "link", key: WIREGUARD_DEVICE }, object: `wireguard ${WIREGUARD_DEVICE}` }];
  const dev = desired.vtep?.name;
  if (dev === undefined) return [];
  const { mac } = node.vtep;
  const remote = formatIp(remoteEndpoint(self, node) ?? node.address);
  return [
    { id: { kind: "link", key: dev }, object: `vxlan ${dev}` },
    {
      id: { kind: "neighbor", key: neighborKey({ dev, ip: endpoint }) },
      object: `neighbor ${formatIp(endpoint)} lladdr ${mac} dev ${dev}`,
    },
    { id: { kind: "fdb", key: fdbKey({ dev, mac }) }, object: `fdb ${mac} dev ${dev} dst ${remote}` },
  ];
}

/** The overlay's policy rule sends container traffic for another node's underlay address through the tunnel. */
function buildNodeAddressSteps(node: ClusterNode, ip: Ip, input: TraceInput): Step[] {
  const route = buildRouteSteps(node, hostPrefix(ip), input, AGENT_TABLE);
  if (route.length === 0 || (ip.family === 6 && input.desired.scope.isTunnelOnly)) return [];
  const rules = [...input.desired.rules.values()].flatMap(({ family, from }): Step[] => {
    if (from === undefined || family !== ip.family) return [];
    const key = ruleKey({ family: ip.family, from, table: AGENT_TABLE });
    return [{ id: { kind: "rule", key }, object: `rule from ${formatPrefix(from)} lookup ${AGENT_TABLE}` }];
  });
  return [...rules, ...route];
}

function findSubnetContaining(node: ClusterNode, overlay: Overlay, ip: Ip): Prefix | undefined {
  const subnets = node.subnets.get(overlay.name);
  const subnet = ip.family === 4 ? subnets?.v4 : subnets?.v6;
  return subnet !== undefined && contains(subnet, ip) ? subnet : undefined;
}

function vtepAddress(node: ClusterNode, { family }: Ip): Ip | undefined {
  return family === 4 ? node.vtep.ip.ip : node.vtep.ip6?.ip;
}

function isVtep(node: ClusterNode, ip: Ip): boolean {
  const endpoint = vtepAddress(node, ip);
  return endpoint !== undefined && equalIp(endpoint, ip);
}

function plannedObjects(plan: Plan): Set<string> {
  const blocked = plan.routeConflicts.flatMap(({ blockedRoute: key }): ObjectId[] =>
    key === undefined ? [] : [{ kind: "route", key }],
  );
  return new Set(
    [...[...plan.links, ...plan.local, ...plan.peers].flatMap(affectedObjects), ...blocked].map(formatObjectId),
  );
}

function formatObjectId({ kind, key }: ObjectId): string {
  return `${kind} ${key}`;
}

/** Returns a membership test for the desired state, which excludes locally unsupported families. */
function wantedObjects(desired: DesiredState): (id: ObjectId) => boolean {
  const links = new Set(
    [...desired.bridges, ...(desired.vtep === undefined ? [] : [desired.vtep])].map(({ name }) => name),
  );
  if (desired.wireguard !== undefined) links.add(WIREGUARD_DEVICE);
  const maps = {
    link: links,
    address: desired.addresses,
    route: desired.routes,
    rule: desired.rules,
    neighbor: desired.neighbors,
    fdb: desired.fdb,
  };
  return ({ kind, key }) => maps[kind].has(key);
}

/** Returns the object that an operation creates or corrects. Empty for deletions. */
function affectedObjects(operation: Operation): ObjectId[] {
  switch (operation.do) {
    case "link.add":
      return [{ kind: "link", key: operation.link.name }];
    case "link.set":
      return [{ kind: "link", key: operation.dev }];
    case "address.add":
    case "address.replace":
      return [{ kind: "address", key: addressKey(operation.address) }];
    case "route.add":
    case "route.replace":
      return [{ kind: "route", key: routeKey(operation.route) }];
    case "rule.add":
      return [{ kind: "rule", key: ruleKey(operation.rule) }];
    case "neighbor.replace":
      return [{ kind: "neighbor", key: neighborKey(operation.neighbor) }];
    case "fdb.add":
    case "fdb.replace":
      return [{ kind: "fdb", key: fdbKey(operation.entry) }];
    default:
      return [];
  }
}

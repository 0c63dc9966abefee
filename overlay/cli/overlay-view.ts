import type { EncryptedRouting } from "../../cluster/networks/applied.ts";
import type { Cluster, ClusterNode } from "../../cluster/networks/cluster.ts";
import type { OverlayScope } from "../../cluster/networks/scope.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { fdbKey, neighborKey, prefixKey, routeKey } from "../../kernel/object-keys.ts";
import { formatIp, formatPrefix, type Prefix } from "../../lib/address.ts";
import { WIREGUARD_DEVICE } from "../encryption/model.ts";
import { createPrefixLister } from "../encryption/peers.ts";
import { inferEncryption, isEncryptedPeer } from "../encryption/routing.ts";
import { ISOLATION_TABLE } from "../isolation.ts";
import { observe, readHostNetwork } from "../observe.ts";
import { type Plan, planOverlay } from "../plan.ts";
import { computeDesiredState, type DesiredState } from "../table.ts";
import { collectDesiredStateInput } from "../table-input.ts";
import type { TraceInput } from "../trace.ts";

/** Compares the desired state of `node` with the kernel. Throws a NetError if the node is not in the cluster. */
export function buildOverlayView(
  kernel: Kernel,
  cluster: Cluster,
  node: string,
  scope: OverlayScope,
  allocated: readonly Prefix[],
  mode: EncryptedRouting["mode"] = "off",
): TraceInput {
  const hostNetwork = readHostNetwork(kernel);
  const input = collectDesiredStateInput(cluster, node, hostNetwork);
  const encryption = inferEncryption(cluster, mode, hostNetwork);
  const desired = computeDesiredState({ ...input, allocated, scope, encryption });
  const plan = planOverlay(desired, observe(kernel, hostNetwork, desired, isolationState(kernel, desired)));
  return { cluster, self: input.self, desired, plan };
}

/**
 * Assumes that an existing isolation table is correct, because only the agent that wrote the table can detect drift.
 */
function isolationState(kernel: Kernel, desired: DesiredState): "absent" | "fits" {
  if (desired.isolation.length === 0) return "absent";
  return kernel.nftables.table("inet", ISOLATION_TABLE) === undefined ? "absent" : "fits";
}

/** A peer and the state of the local kernel objects needed to reach it. */
export interface PeerView {
  readonly node: string;
  readonly address: string;
  readonly address6: string | undefined;
  readonly endpoint: string;
  readonly endpoint6: string | undefined;
  readonly mac: string;
  /** The peer's IPv4 and IPv6 subnets by overlay. */
  readonly subnets: Readonly<Record<string, readonly string[]>>;
  /** The number of kernel objects required for this peer. */
  readonly objects: number;
  /** The required objects that are missing or incorrect. */
  readonly missing: readonly string[];
}

/**
 * Lists the peers, starting with the peer that has the most missing objects. The running time is linear in the number
 * of kernel objects.
 */
export function buildPeerViews({ cluster, self, desired, plan }: TraceInput): PeerView[] {
  const objects = groupObjectsByPeer(desired, plan);
  const listPrefixes = createPrefixLister(cluster);
  const device = { text: `link ${WIREGUARD_DEVICE}`, present: desired.wireguard !== undefined };
  const views = cluster.nodes
    .filter((node) => node !== self)
    .map((node): PeerView => {
      const { name, address, address6, vtep } = node;
      const endpoint = formatIp(vtep.ip.ip);
      const endpoint6 = vtep.ip6 === undefined ? undefined : formatIp(vtep.ip6.ip);
      const peerObjects = [vtep.mac, endpoint, endpoint6 ?? ""].flatMap((key) => objects.get(key) ?? []);
      if (isEncryptedPeer(desired.encryption, name))
        peerObjects.push(device, ...listPrefixes(node).flatMap((prefix) => objects.get(prefixKey(prefix)) ?? []));
      return {
        node: name,
        address: formatIp(address),
        address6: address6 === undefined ? undefined : formatIp(address6),
        endpoint,
        endpoint6,
        mac: vtep.mac,
        subnets: formatSubnets(node),
        objects: peerObjects.length,
        missing: peerObjects.flatMap(({ text, present }) => (present ? [] : [text])),
      };
    });
  return views.sort((a, b) => b.missing.length - a.missing.length);
}

function formatSubnets(node: ClusterNode): Record<string, string[]> {
  const subnets: Record<string, string[]> = {};
  for (const [overlay, { v4, v6 }] of node.subnets) {
    subnets[overlay] = [v4, v6].flatMap((prefix) => (prefix === undefined ? [] : formatPrefix(prefix)));
  }
  return subnets;
}

interface PeerObject {
  readonly text: string;
  readonly present: boolean;
}

/**
 * Groups the desired objects by peer: FDB entries by MAC address, neighbors by IP address, VXLAN routes by gateway and
 * WireGuard routes by destination.
 */
function groupObjectsByPeer({ fdb, neighbors, routes }: DesiredState, plan: Plan): Map<string, PeerObject[]> {
  const planned = plannedKeys(plan);
  // If the VXLAN device must be created, all its entries are missing, regardless of the plan.
  const needsDevice = plan.links.some((operation) => operation.do === "link.add" && operation.link.kind === "vxlan");
  const objects = new Map<string, PeerObject[]>();
  const add = (peer: string, key: string, text: string) => {
    const object = { text, present: !needsDevice && !planned.has(key) };
    objects.getOrInsert(peer, []).push(object);
  };
  for (const [key, { mac, remote }] of fdb) add(mac, `fdb ${key}`, `fdb ${mac} dst ${formatIp(remote)}`);
  for (const [key, { ip, mac }] of neighbors) {
    add(formatIp(ip), `neighbor ${key}`, `neighbor ${formatIp(ip)} lladdr ${mac}`);
  }
  for (const [key, { dst, gateway, dev, table }] of routes) {
    const where = table === undefined ? "" : ` table ${table}`;
    if (dev === WIREGUARD_DEVICE) add(prefixKey(dst), `route ${key}`, `route ${formatPrefix(dst)} dev ${dev}${where}`);
    if (gateway === undefined) continue;
    add(formatIp(gateway), `route ${key}`, `route ${formatPrefix(dst)} via ${formatIp(gateway)}${where}`);
  }
  return objects;
}

function plannedKeys({ peers: operations, routeConflicts }: Plan): Set<string> {
  const keys = new Set(
    routeConflicts.flatMap(({ blockedRoute }) => (blockedRoute === undefined ? [] : `route ${blockedRoute}`)),
  );
  for (const operation of operations) {
    if (operation.do === "fdb.add" || operation.do === "fdb.replace") keys.add(`fdb ${fdbKey(operation.entry)}`);
    if (operation.do === "neighbor.add" || operation.do === "neighbor.replace") {
      keys.add(`neighbor ${neighborKey(operation.neighbor)}`);
    }
    if (operation.do === "route.add" || operation.do === "route.replace")
      keys.add(`route ${routeKey(operation.route)}`);
  }
  return keys;
}

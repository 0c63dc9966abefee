import type { AssignmentBody, OverlayAssignment } from "../../facts/fact.ts";
import { formatPrefix, networkPrefix, type Prefix, parsePrefix } from "../../lib/address.ts";
import type { NodeSubnets, Overlay, OverlayRange } from "../cluster.ts";
import type { OverlayNetwork } from "./network.ts";
import type { Assignment, LeaderNetwork, Refusal } from "./types.ts";

/** Cluster-wide tunnel settings that are not part of the overlay definition. */
export interface Tunnel {
  readonly vni: number;
  readonly port: number;
}

/**
 * Converts an assignment to a fact body. The body includes all overlay ranges, so a node can derive the configuration
 * from its own assignment. If the node was rejected, the body contains the reason. Returns undefined if another node
 * has taken over this node's underlay address.
 */
export function toAssignmentBody(
  assignment: Assignment,
  network: OverlayNetwork,
  { vni, port }: Tunnel,
): AssignmentBody | undefined {
  const { node, epoch, vtep, address, refused } = assignment;
  const nodeRejection = refused.find(({ overlay }) => overlay === undefined);
  if (vtep === undefined && nodeRejection !== undefined)
    return { node, epoch, overlays: [], refusal: formatRefusal(nodeRejection) };
  if (vtep === undefined || address === undefined) return undefined;
  return {
    node,
    epoch,
    vtep: {
      vni,
      port,
      ip: formatPrefix(vtep.ip),
      ...(vtep.ip6 && { ip6: formatPrefix(vtep.ip6) }),
      mac: vtep.mac,
      ...(network.vtepMtu !== undefined && { mtu: network.vtepMtu }),
    },
    overlays: network.overlays.map((overlay) => buildOverlayAssignment(overlay, assignment)),
    ...(nodeRejection && { refusal: formatRefusal(nodeRejection) }),
  };
}

/**
 * Converts a validated fact body to an assignment. Leaves the underlay addresses unset; the node fact supplies them.
 */
export function assignmentFromBody({ node, epoch, vtep, overlays }: AssignmentBody): Assignment {
  const subnets = new Map<string, NodeSubnets>();
  for (const { name, subnet, subnet6 } of overlays) {
    if (subnet === undefined && subnet6 === undefined) continue;
    subnets.set(name, { v4: parseOptionalPrefix(subnet), v6: parseOptionalPrefix(subnet6) });
  }
  return {
    node,
    epoch,
    address: undefined,
    address6: undefined,
    vtep: vtep && { ip: parsePrefix(vtep.ip), ip6: parseOptionalPrefix(vtep.ip6), mac: vtep.mac },
    subnets,
    allocationRequest: {
      allocateSubnet: subnets.size > 0,
      mesosBridge: overlays.some(({ mesosBridge }) => mesosBridge),
      dockerBridge: overlays.some(({ dockerBridge }) => dockerBridge),
    },
    refused: [],
  };
}

/** Derives the configuration from an assignment. Returns undefined if the node was rejected. */
export function networkFromBody({ epoch, vtep, overlays }: AssignmentBody): LeaderNetwork | undefined {
  if (vtep === undefined) return undefined;
  const ip6 = parseOptionalPrefix(vtep.ip6);
  return {
    epoch,
    network: {
      vtepSubnet: networkPrefix(parsePrefix(vtep.ip)),
      vtepSubnet6: ip6 && networkPrefix(ip6),
      macOui: vtep.mac.slice(0, 8),
      vtepMtu: vtep.mtu,
      overlays: overlays.map(({ name, range, range6, enabled, isolated }) => {
        return { name, v4: parseRange(range), v6: parseRange(range6), enabled, isolated };
      }),
    },
  };
}

function buildOverlayAssignment(
  overlay: Overlay,
  { subnets, allocationRequest, refused }: Assignment,
): OverlayAssignment {
  const { name, v4, v6, isolated, enabled } = overlay;
  const held = subnets.get(name);
  const refusal = refused.find((each) => each.overlay === name);
  return {
    name,
    ...(v4 && { range: formatRange(v4) }),
    ...(v6 && { range6: formatRange(v6) }),
    ...(held?.v4 && { subnet: formatPrefix(held.v4) }),
    ...(held?.v6 && { subnet6: formatPrefix(held.v6) }),
    isolated,
    enabled,
    mesosBridge: held !== undefined && allocationRequest.mesosBridge,
    dockerBridge: held !== undefined && allocationRequest.dockerBridge,
    ...(refusal && { refusal: formatRefusal(refusal) }),
  };
}

function formatRefusal({ key, reason, remedy }: Refusal): string {
  return `${key}: ${reason}; ${remedy}`;
}

function formatRange({ subnet, nodeLength }: OverlayRange): { subnet: string; prefix: number } {
  return { subnet: formatPrefix(subnet), prefix: nodeLength };
}

function parseRange(range: OverlayAssignment["range"]): OverlayRange | undefined {
  return range && { subnet: parsePrefix(range.subnet), nodeLength: range.prefix };
}

function parseOptionalPrefix(text: string | undefined): Prefix | undefined {
  return text === undefined ? undefined : parsePrefix(text);
}

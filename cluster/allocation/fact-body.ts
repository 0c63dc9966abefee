import type { AssignmentBody, ClosedOverlay, OverlayAssignment } from "../../facts/fact.ts";
import { formatPrefix, networkPrefix, type Prefix, parsePrefix } from "../../lib/address.ts";
import type { NodeSubnets, Overlay, OverlayRange } from "../networks/cluster.ts";
import { pickClosedKeys } from "../networks/network-keys.ts";
import type { OverlayNetwork } from "./network.ts";
import { encodeClosedOverlay, encodeOpenOverlay, listOverlayAssignments } from "./overlay-entries.ts";
import { poolKey } from "./pool.ts";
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
    ...encodeOverlays(network.overlays, assignment),
    ...(nodeRejection && { refusal: formatRefusal(nodeRejection) }),
  };
}

/**
 * Converts a validated fact body to an assignment. Leaves the underlay addresses unset; the node fact supplies them.
 */
export function assignmentFromBody(body: AssignmentBody): Assignment {
  const { node, epoch, vtep } = body;
  const overlays = listOverlayAssignments(body);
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
export function networkFromBody(body: AssignmentBody): LeaderNetwork | undefined {
  const { epoch, vtep } = body;
  if (vtep === undefined) return undefined;
  const ip6 = parseOptionalPrefix(vtep.ip6);
  return {
    epoch,
    network: {
      vtepSubnet: networkPrefix(parsePrefix(vtep.ip)),
      vtepSubnet6: ip6 && networkPrefix(ip6),
      macOui: vtep.mac.slice(0, 8),
      vtepMtu: vtep.mtu,
      overlays: listOverlayAssignments(body).map(({ name, range, range6, enabled, isolated, ...rest }) => {
        return { name, v4: parseRange(range), v6: parseRange(range6), enabled, isolated, ...pickClosedKeys(rest) };
      }),
    },
  };
}

function encodeOverlays(
  overlays: readonly Overlay[],
  { subnets, allocationRequest, refused }: Assignment,
): Pick<AssignmentBody, "overlays" | "closed"> {
  const { mesosBridge, dockerBridge } = allocationRequest;
  const refusals = new Map(refused.map((refusal) => [refusal.overlay, refusal]));
  const open: OverlayAssignment[] = [];
  const closed: ClosedOverlay[] = [];
  for (const overlay of overlays) {
    const held = subnets.get(overlay.name);
    const refusal = refusals.get(overlay.name);
    if (overlay.closed) {
      // An exhausted range is the only reason to deny a single overlay.
      closed.push(encodeClosedOverlay(overlay, held, refusal && (refusal.key === poolKey(6, overlay.name) ? 6 : 4)));
    } else {
      open.push({
        ...encodeOpenOverlay(overlay, held, allocationRequest),
        ...(refusal && { refusal: formatRefusal(refusal) }),
      });
    }
  }
  closed.sort((a, b) => (a.name < b.name ? -1 : 1));
  return { overlays: open, ...(closed.length > 0 && { closed: { mesosBridge, dockerBridge, overlays: closed } }) };
}

function formatRefusal({ key, reason, remedy }: Refusal): string {
  return `${key}: ${reason}; ${remedy}`;
}

function parseRange(range: OverlayAssignment["range"]): OverlayRange | undefined {
  return range && { subnet: parsePrefix(range.subnet), nodeLength: range.prefix };
}

function parseOptionalPrefix(text: string | undefined): Prefix | undefined {
  return text === undefined ? undefined : parsePrefix(text);
}

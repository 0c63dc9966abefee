import type { AssignmentBody, ClosedOverlay, OverlayAssignment } from "../../facts/fact.ts";
import { type Family, formatPrefix, lastAddress, networkPrefix, parsePrefix } from "../../lib/address.ts";
import { memoWeak } from "../../lib/collections/memo.ts";
import { NetError } from "../../lib/error.ts";
import type { NodeSubnets, Overlay, OverlayRange } from "../networks/cluster.ts";
import { blockNumberOf } from "../networks/flat.ts";
import { type ClosedKeys, pickClosedKeys } from "../networks/network-keys.ts";
import { blockCount, nthBlock } from "../networks/subnet.ts";

// Converts overlays to and from their entries in an assignment fact.

/** A fact has at most 32 KiB. The rest is reserved for the node IDs, the tunnel endpoint and a rejection reason. */
const MAX_ENTRY_BYTES = 31_000;
const FULL = "full";

type Bridges = Pick<OverlayAssignment, "mesosBridge" | "dockerBridge">;
/** An overlay and a node's subnets in it, whether the overlay is open or closed. */
export type OverlayEntry = OverlayAssignment & ClosedKeys;

interface Entries {
  readonly list: readonly OverlayEntry[];
  readonly byName: ReadonlyMap<string, OverlayEntry>;
}

/** Returns the open and closed overlays of a validated fact body, in the order of the fact: open overlays first. */
export function listOverlayAssignments(body: AssignmentBody | undefined): readonly OverlayEntry[] {
  return body?.closed === undefined ? (body?.overlays ?? []) : decode(body).list;
}

export function findOverlayAssignment(body: AssignmentBody | undefined, name: string): OverlayEntry | undefined {
  return body?.closed === undefined ? body?.overlays.find((each) => each.name === name) : decode(body).byName.get(name);
}

export function encodeOpenOverlay(
  { name, v4, v6, isolated, enabled }: Overlay,
  held: NodeSubnets | undefined,
  bridges: Bridges,
): OverlayAssignment {
  return {
    name,
    ...(v4 && { range: { subnet: formatPrefix(v4.subnet), prefix: v4.nodeLength } }),
    ...(v6 && { range6: { subnet: formatPrefix(v6.subnet), prefix: v6.nodeLength } }),
    ...(held?.v4 && { subnet: formatPrefix(held.v4) }),
    ...(held?.v6 && { subnet6: formatPrefix(held.v6) }),
    isolated,
    enabled,
    mesosBridge: held !== undefined && bridges.mesosBridge,
    dockerBridge: held !== undefined && bridges.dockerBridge,
  };
}

/** `exhausted` is the address family in which no subnet was left for the node. */
export function encodeClosedOverlay(
  { name, v4, v6, enabled, ...keys }: Overlay,
  held: NodeSubnets | undefined,
  exhausted?: Family,
): ClosedOverlay {
  const encode = ({ subnet, nodeLength }: OverlayRange, family: Family): string => {
    const own = family === 4 ? held?.v4 : held?.v6;
    const index = own && blockNumberOf(subnet, nodeLength, own.ip);
    return [formatPrefix(subnet), nodeLength, index ?? (family === exhausted ? FULL : [])].flat().join(" ");
  };
  return {
    name,
    ...(v4 && { v4: encode(v4, 4) }),
    ...(v6 && { v6: encode(v6, 6) }),
    ...pickClosedKeys({ ...keys, closed: false }),
    ...(!enabled && { disabled: true }),
  };
}

/**
 * Throws a NetError `exhausted` if the overlays might not fit in a node's assignment. The leader could not publish such
 * an assignment, and the node would lose its routes.
 */
export function requireOverlaysFit(overlays: readonly Overlay[], tried: string): void {
  const bytes = overlays.reduce((sum, overlay) => sum + measureEntry(overlay), 0);
  if (bytes <= MAX_ENTRY_BYTES) return;
  throw new NetError("exhausted", {
    tried,
    reason: `${overlays.length} networks would take ${bytes} bytes in each node's assignment, which has room for ${MAX_ENTRY_BYTES}`,
    remedy: "remove unused networks, or use shorter names; a closed network takes less space than an open network",
  });
}

/** Returns the largest size of the overlay's entry. It does not depend on `enabled`, so that a removal always fits. */
function measureEntry(overlay: Overlay): number {
  const lastSubnet = (range: OverlayRange | undefined) =>
    range && networkPrefix({ ip: lastAddress(range.subnet), length: range.nodeLength });
  const held = { v4: lastSubnet(overlay.v4), v6: lastSubnet(overlay.v6) };
  const disabled = { ...overlay, enabled: false };
  if (overlay.closed) return JSON.stringify(encodeClosedOverlay(disabled, held)).length + FULL.length;
  return JSON.stringify(encodeOpenOverlay(disabled, held, { mesosBridge: false, dockerBridge: false })).length + 1;
}

const decode = memoWeak(({ overlays, closed }: AssignmentBody): Entries => {
  const list = [...overlays, ...(closed?.overlays.map((overlay) => decodeClosedOverlay(overlay, closed)) ?? [])];
  return { list, byName: new Map(list.map((entry) => [entry.name, entry])) };
});

function decodeClosedOverlay(overlay: ClosedOverlay, bridges: Bridges): OverlayEntry {
  const { name, disabled } = overlay;
  const [v4, v6] = [overlay.v4, overlay.v6].map((text) =>
    text === undefined ? undefined : decodeRange(text, overlay),
  );
  const hasSubnet = (v4?.subnet ?? v6?.subnet) !== undefined;
  const refusal = v4?.refusal ?? v6?.refusal;
  return {
    name,
    ...(v4 && { range: v4.range }),
    ...(v6 && { range6: v6.range }),
    ...(v4?.subnet && { subnet: v4.subnet }),
    ...(v6?.subnet && { subnet6: v6.subnet }),
    isolated: false,
    enabled: disabled !== true,
    mesosBridge: hasSubnet && bridges.mesosBridge,
    dockerBridge: hasSubnet && bridges.dockerBridge,
    ...(refusal && { refusal }),
    ...pickClosedKeys({ ...overlay, closed: true }),
  };
}

function decodeRange(text: string, { name, gateway, dynamic }: ClosedOverlay) {
  const [subnet = "", length, index] = text.split(" ");
  const range = { subnet, prefix: Number(length) };
  const space = parsePrefix(subnet);
  if (index === FULL) {
    const pool = dynamic ?? subnet;
    const reason = `all ${blockCount(parsePrefix(pool), range.prefix)} subnets of ${pool} are allocated`;
    const wider = formatPrefix(networkPrefix({ ip: space.ip, length: Math.max(0, space.length - 1) }));
    const remedy =
      gateway === undefined
        ? `forget decommissioned nodes, or widen the range with \`dcos-net network update ${name} --subnet ${wider}\`; if that range is not free, recreate the network`
        : "forget decommissioned nodes, or recreate the network, which then has room for the current nodes";
    return { range, refusal: `${reason}; ${remedy}` };
  }
  const own = index === undefined ? undefined : nthBlock(space, range.prefix, BigInt(index));
  return { range, subnet: own && formatPrefix(own) };
}

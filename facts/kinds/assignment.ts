import { flag, integer, list, matching, maybe, object, prefixText, ShapeError, text } from "../../lib/shape.ts";
import { nodeId, overlayName, positive } from "../fields.ts";
import type { FactHead, KindDefinition } from "../kind.ts";
import { LIMIT } from "../limit.ts";
import { portNumber } from "../task-shape.ts";

/** A node's overlay allocation. Key: the node ID. Owner: the leader. */
export interface AssignmentFact extends FactHead {
  readonly kind: "assignment";
  readonly body: AssignmentBody;
}

export interface AssignmentBody {
  /** ID of the node that receives the allocation. */
  readonly node: string;
  /** Leadership epoch, from 1 to 2^53−1. An assignment with a higher epoch takes precedence. */
  readonly epoch: number;
  /** Absent if the leader rejected the node. */
  readonly vtep?: VtepAssignment;
  /** Sorted by name. Empty if the leader rejected the node. */
  readonly overlays: readonly OverlayAssignment[];
  /** The reason for rejecting the node, with a suggested fix. */
  readonly refusal?: string;
}

export interface VtepAssignment {
  /** VXLAN network identifier, 1 … 2^24−1. */
  readonly vni: number;
  /** UDP port of the tunnel. */
  readonly port: number;
  /** Address with the prefix length of the pool: `44.128.0.1/20`. */
  readonly ip: string;
  readonly ip6?: string;
  /** Lowercase, colon-separated MAC address. */
  readonly mac: string;
  /** MTU of the tunnel device in bytes. */
  readonly mtu?: number;
}

/** An overlay and the node's subnets in it. For each address family, `subnet` is set only if `range` is set. */
export interface OverlayAssignment {
  readonly name: string;
  /** The overlay's range, such as `9.0.0.0/8`, and the per-node prefix length. */
  readonly range?: OverlayRangeText;
  readonly range6?: OverlayRangeText;
  /** The node's subnet, such as `9.0.1.0/24`. Absent if none was requested or the pool is exhausted. */
  readonly subnet?: string;
  readonly subnet6?: string;
  readonly isolated: boolean;
  readonly enabled: boolean;
  /** Whether the subnet's lower half is assigned to Mesos and CNI, and whether its upper half is assigned to Docker. */
  readonly mesosBridge: boolean;
  readonly dockerBridge: boolean;
  /** The reason a requested subnet was not allocated, with a suggested fix. */
  readonly refusal?: string;
}

export interface OverlayRangeText {
  readonly subnet: string;
  readonly prefix: number;
}

const mtu = integer(552, 65_535);

const range = (family: 4 | 6) =>
  object<OverlayRangeText>({ subnet: prefixText(family), prefix: integer(0, family === 4 ? 32 : 128) });

const overlayAssignment = object<OverlayAssignment>({
  name: overlayName,
  range: maybe(range(4)),
  range6: maybe(range(6)),
  subnet: maybe(prefixText(4)),
  subnet6: maybe(prefixText(6)),
  isolated: flag,
  enabled: flag,
  mesosBridge: flag,
  dockerBridge: flag,
  refusal: maybe(text(LIMIT.sentence)),
});

const assignmentBody = object<AssignmentBody>({
  node: nodeId,
  epoch: positive,
  vtep: maybe(
    object<VtepAssignment>({
      vni: integer(1, 2 ** 24 - 1),
      port: portNumber,
      ip: prefixText(4),
      ip6: maybe(prefixText(6)),
      mac: matching(/^[0-9a-f]{2}(:[0-9a-f]{2}){5}$/, "a lowercase MAC address such as 70:b3:d5:80:00:01", 17),
      mtu: maybe(mtu),
    }),
  ),
  overlays: overlaysByName,
  refusal: maybe(text(LIMIT.sentence)),
});

export const assignments: KindDefinition<AssignmentFact> = {
  kind: "assignment",
  order: 2,
  body: assignmentBody,
  keyOf: ({ node }) => node,
  choose: (candidates, { epoch }) => chooseAssignment(candidates, epoch),
};

function overlaysByName(value: unknown, at: string): readonly OverlayAssignment[] {
  const overlays = list(overlayAssignment, LIMIT.overlays)(value, at);
  const names = new Set(overlays.map(({ name }) => name));
  if (names.size < overlays.length) throw new ShapeError(at, "names an overlay twice");
  return [...overlays].sort((a, b) => (a.name < b.name ? -1 : 1));
}

/**
 * Selects the assignment with the highest epoch. An assignment stays valid after its leader stops, until a later leader
 * has published a complete set of assignments. Ties go to the later observation, then to the lower owner ID.
 */
function chooseAssignment(candidates: Iterable<AssignmentFact>, epoch: number): AssignmentFact | undefined {
  let best: AssignmentFact | undefined;
  for (const fact of candidates) {
    if (fact.body.epoch >= epoch && (best === undefined || outranks(fact, best))) best = fact;
  }
  return best;
}

function outranks(a: AssignmentFact, b: AssignmentFact): boolean {
  const order = a.body.epoch - b.body.epoch || a.observedAt - b.observedAt;
  return order === 0 ? a.owner < b.owner : order > 0;
}

import { portNumber } from "../../inventory/task-shape.ts";
import {
  flag,
  integer,
  ipText,
  list,
  matching,
  maybe,
  object,
  type Parser,
  prefixText,
  ShapeError,
  text,
} from "../../lib/formats/shape.ts";
import { nodeId, overlayName, positive } from "../fields.ts";
import type { FactHead, KindDefinition } from "../kind.ts";
import { LIMIT } from "../limit.ts";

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
  /** The overlays that are not closed, sorted by name. Empty if the leader rejected the node. */
  readonly overlays: readonly OverlayAssignment[];
  /** Absent if there are no closed overlays. To read all overlays, use `listOverlayAssignments`. */
  readonly closed?: ClosedOverlays;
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

export interface ClosedOverlays {
  /** These flags apply to each overlay in which the node has a subnet. */
  readonly mesosBridge: boolean;
  readonly dockerBridge: boolean;
  /** Sorted by name. */
  readonly overlays: readonly ClosedOverlay[];
}

/** A closed overlay and the node's subnets in it. The format is compact, so that 256 overlays fit in one fact. */
export interface ClosedOverlay {
  readonly name: string;
  /**
   * The range, the per-node prefix length and the index of the node's subnet: `10.255.240.0/20 24 3`. The index is
   * `full` if no subnet was left, and is absent if the node has no subnet for another reason.
   */
  readonly v4?: string;
  readonly v6?: string;
  readonly internal?: boolean;
  readonly project?: string;
  /** These three keys describe a flat network. */
  readonly gateway?: string;
  readonly dynamic?: string;
  readonly static?: readonly string[];
  readonly disabled?: boolean;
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

const compactRangeText = matching(/^\S+ \d{1,3}( \d{1,39}| full)?$/, "a range such as 10.64.0.0/20 24 3", 100);

function compactRange(family: 4 | 6): Parser<string> {
  const parseRange = range(family);
  return (value, at) => {
    const [subnet, prefix, ...index] = compactRangeText(value, at).split(" ");
    const found = parseRange({ subnet, prefix: Number(prefix) }, at);
    return [found.subnet, found.prefix, ...index].join(" ");
  };
}

const closedOverlay = object<ClosedOverlay>({
  name: overlayName,
  v4: maybe(compactRange(4)),
  v6: maybe(compactRange(6)),
  internal: maybe(flag),
  project: maybe(text(LIMIT.overlayName)),
  gateway: maybe(ipText),
  dynamic: maybe(prefixText(4)),
  static: maybe(list(ipText, LIMIT.staticAddresses)),
  disabled: maybe(flag),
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
  overlays: byName(overlayAssignment),
  closed: maybe(object<ClosedOverlays>({ mesosBridge: flag, dockerBridge: flag, overlays: byName(closedOverlay) })),
  refusal: maybe(text(LIMIT.sentence)),
});

export const assignments: KindDefinition<AssignmentFact> = {
  kind: "assignment",
  order: 2,
  body(value, at) {
    const body = assignmentBody(value, at);
    const names = [...body.overlays, ...(body.closed?.overlays ?? [])].map(({ name }) => name);
    if (new Set(names).size < names.length) throw new ShapeError(`${at}.overlays`, "names an overlay twice");
    return body;
  },
  keyOf: ({ node }) => node,
  choose: (candidates, { epoch }) => chooseAssignment(candidates, epoch),
};

function byName<T extends { readonly name: string }>(item: Parser<T>): Parser<readonly T[]> {
  const parseList = list(item, LIMIT.overlays);
  return (value, at) => parseList(value, at).toSorted((a, b) => (a.name < b.name ? -1 : 1));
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

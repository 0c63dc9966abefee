import { flag, ipText, list, maybe, object, oneOf, text, textRecord, textSet } from "../../lib/shape.ts";
import { natural, positive } from "../fields.ts";
import type { FactHead, KindDefinition } from "../kind.ts";
import { LIMIT } from "../limit.ts";
import { label } from "../task-shape.ts";

/** What a node says of itself. Key: the node's id, which is the owner. */
export interface NodeFact extends FactHead {
  readonly kind: "node";
  readonly body: NodeBody;
}

export interface NodeBody {
  /** Host name, for display. */
  readonly name: string;
  readonly role: "master" | "agent";
  /** Addresses on the underlay in canonical text, best first, at least one. */
  readonly addresses: readonly string[];
  /** What it asks of the overlay leader. */
  readonly wish: OverlayWish;
  /** Version by program: `dcos-net`, `linux`. */
  readonly versions: Readonly<Record<string, string>>;
  readonly speaks: NodeVoice;
  /** What is wrong on it that other nodes notice, too, worst first; absent when nothing is. */
  readonly troubles?: readonly NodeTrouble[];
}

/** Something that isn't as it should be on a node, in sentences for people. */
export interface NodeTrouble {
  readonly object: string;
  readonly cause: string;
  readonly remedy: string;
  /** Wall clock of the node, milliseconds since 1970. */
  readonly since: number;
}

/** The wish of a node for subnets (AgentNetworkConfig of the DC/OS overlay module). */
export interface OverlayWish {
  /** False: a tunnel endpoint only. */
  readonly allocateSubnet: boolean;
  readonly mesosBridge: boolean;
  readonly dockerBridge: boolean;
}

/** Whose tasks this node knows completely, so that what it doesn't mention isn't there. */
export interface NodeVoice {
  /** Agent ids whose complete task list is among the task facts of this owner. Published after these facts. */
  readonly agents: readonly string[];
  /** Set while this node's task facts hold the complete snapshot of the leading Mesos master, published after these
   *  facts: wall clock when the snapshot came, milliseconds since 1970. The greatest in the cluster is the master's
   *  word. */
  readonly masterSince?: number;
  /** The leading Mesos master as this node was led to it. */
  readonly leading?: LeadingMaster;
  /** Set while this node's assignment facts are all that the overlay's leader decided up to this epoch, published after
   *  these facts: whatever an earlier epoch said doesn't count any more. */
  readonly overlayEpoch?: number;
}

export interface LeadingMaster {
  /** IPv4 or IPv6 address in canonical text. */
  readonly address: string;
  /** Wall clock when this node was led there, milliseconds since 1970: the newest word of a live node counts. */
  readonly since: number;
}

const nodeBody = object<NodeBody>({
  name: label,
  role: oneOf("master", "agent"),
  addresses: list(ipText, LIMIT.addresses, 1),
  wish: object<OverlayWish>({ allocateSubnet: flag, mesosBridge: flag, dockerBridge: flag }),
  versions: textRecord(label, LIMIT.versions),
  speaks: object<NodeVoice>({
    agents: textSet(label, LIMIT.agents),
    masterSince: maybe(natural),
    leading: maybe(object<LeadingMaster>({ address: ipText, since: natural })),
    overlayEpoch: maybe(positive),
  }),
  troubles: maybe(
    list(
      object<NodeTrouble>({
        object: text(LIMIT.sentence),
        cause: text(LIMIT.sentence),
        remedy: text(LIMIT.sentence),
        since: natural,
      }),
      LIMIT.troubles,
    ),
  ),
});

export const nodes: KindDefinition<NodeFact> = {
  kind: "node",
  order: 1,
  body: nodeBody,
  keyOf: (_body, owner) => owner,
  choose: ([fact]) => fact,
};

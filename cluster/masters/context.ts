import type { NodeFact } from "../../facts/fact.ts";
import { listMasters, listOverlayLeaders } from "../../facts/node-queries.ts";
import type { NodeView } from "../../facts/view.ts";
import type { ProfileSetting } from "../../lib/dcos/profile.ts";
import type { Services } from "../../lib/services.ts";
import type { OverlayNetwork } from "../allocation/network.ts";
import type { AllocationFollower } from "../dcos/follower.ts";
import type { ClusterDefinition } from "../definition/definition.ts";
import type { Rpc } from "../rpc/rpc.ts";
import type { MemberSettings } from "../settings.ts";
import type { NodeFacts } from "../view/node-facts.ts";
import type { OwnFacts } from "../view/own-facts.ts";

export interface MastersMember extends NodeFacts {
  /**
   * Returns true if gossip reports the node as alive. Unlike the fact view, this method does not count a node that is
   * known only from the saved snapshot.
   */
  isAlive(id: string): boolean;
  forget(id: string): void;
}

interface DcosContext {
  readonly masters: { readonly addresses: readonly string[] };
  /** Undefined if DC/OS has no overlay. */
  readonly follower: AllocationFollower | undefined;
}

/** The dependencies of the classes in this directory. */
export interface MastersContext extends Pick<Services, "files" | "log" | "clock" | "random"> {
  readonly config: Pick<
    MemberSettings,
    "role" | "overlay_store" | "overlay_subnets" | "state_dir" | "vxlan_vni" | "vxlan_port"
  > &
    ProfileSetting;
  /** The configuration for a new cluster. Undefined unless the `role` setting is `master`. */
  readonly initialNetwork: OverlayNetwork | undefined;
  readonly member: MastersMember;
  readonly ownFacts: Pick<OwnFacts, "claimOverlay" | "publishRole">;
  readonly definition: ClusterDefinition;
  readonly rpc: Rpc;
  /** Set on a host that was migrated from DC/OS. */
  readonly dcos?: DcosContext | undefined;
}

/** The dependencies for opening and filling a store. */
export interface StoreContext extends Pick<MastersContext, "definition" | "files" | "clock" | "dcos"> {
  readonly config: Pick<MemberSettings, "state_dir">;
  readonly member: Pick<NodeFacts, "id" | "view">;
}

export function nodeFact(member: MastersMember, id: string): NodeFact | undefined {
  return member.view.snapshot().nodes.get(id)?.fact;
}

export function nodeName(member: MastersMember, id: string): string {
  return nodeFact(member, id)?.body.name ?? id;
}

export function nodeEpoch(node: NodeFact | undefined): number {
  return node?.body.authority.overlayEpoch ?? 0;
}

/** Returns the nodes that match, with the latest leader first. */
export function findNodes(member: MastersMember, matches: (node: NodeFact) => boolean): NodeFact[] {
  return selectNodes(member.view.snapshot().nodes.values(), matches);
}

function selectNodes(nodes: Iterable<NodeView>, matches: (node: NodeFact) => boolean): NodeFact[] {
  const found: NodeFact[] = [];
  for (const { fact } of nodes) if (matches(fact)) found.push(fact);
  return found.sort((a, b) => nodeEpoch(b) - nodeEpoch(a) || (a.key < b.key ? -1 : 1));
}

export function liveMasters(member: MastersMember): NodeFact[] {
  return selectNodes(listMasters(member.view.snapshot().nodes), ({ key }) => member.isAlive(key));
}

/** Returns the current and former leaders whose assignments are still published. */
export function leadersWithAssignments(member: MastersMember): NodeFact[] {
  return selectNodes(listOverlayLeaders(member.view.snapshot().nodes), () => true);
}

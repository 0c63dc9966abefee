import type { NodeProblem } from "../facts/fact.ts";
import type { NodeBody } from "../facts/kinds/node.ts";
import type { TransportCounts } from "../gossip/transport.ts";
import type { ContainerInspection } from "../inventory/adapters/docker/container.ts";
import type { SourceReport } from "../inventory/local/sources.ts";
import type { TaskLinks } from "../inventory/local/task-links.ts";
import type { Tunnel } from "./allocation/fact-body.ts";
import type { OverlayNetwork } from "./allocation/network.ts";
import type { MasterControl } from "./allocation/operations.ts";
import type { Registry } from "./allocation/registry.ts";
import type { DcosCluster } from "./dcos/dcos-cluster.ts";
import type { ClusterDefinition } from "./definition/definition.ts";
import type { PoolDocuments } from "./definition/pool-documents.ts";
import type { KnownMember, MemberCounts } from "./membership/member.ts";
import type { NatPaths } from "./nat/paths.ts";
import type { Cluster } from "./networks/cluster.ts";
import type { Lane } from "./networks/lane.ts";
import type { Rpc } from "./rpc/rpc.ts";
import type { Identities } from "./trust/identities.ts";
import type { IdentityKey } from "./trust/identity-key.ts";
import type { NodeTrust } from "./trust/node-trust.ts";
import type { Drains } from "./view/drains.ts";
import type { NodeFacts } from "./view/node-facts.ts";
import type { SavedView } from "./view/readiness.ts";

/** The desired cluster state for the kernel. Immutable, so callers can detect changes by object identity. */
export interface KnownCluster {
  readonly cluster: Cluster;
  /** False while the view may be partial, such as after startup. Reconciliation then removes nothing. */
  readonly isComplete: boolean;
}

/** The result of a reconciliation pass. */
export interface PassOutcome {
  readonly cluster: Cluster;
  /** The reason for failure, or undefined if the kernel is in sync. */
  readonly failure: string | undefined;
}

/** Membership summary for the status report. */
export interface ClusterSummary {
  readonly alive: number;
  /** Number of known members that are not currently reachable. */
  readonly unreachable: number;
  /** How many of the unreachable members announced their departure. Absent if there are none. */
  readonly left?: number;
  /** True once the initial sync is complete. */
  readonly isSettled: boolean;
  /** True once the node also has the cluster definition, and so accepts changes. Absent in some saved status files. */
  readonly isSynced?: boolean;
  /** Hexadecimal hash of all replicated state. Nodes that are in sync have the same hash. */
  readonly content: string;
  /** Epoch of this node's assignment, or undefined if this node has no assignment yet. */
  readonly epoch: number | undefined;
  /** Set on masters. */
  readonly leader: { readonly leads: boolean; readonly problem: string | undefined } | undefined;
}

/** This node's identity in the cluster. */
export interface OwnNode {
  readonly id: string;
  /** Display name. */
  readonly name: string;
  readonly role: "master" | "agent";
  /** Canonical underlay addresses in order of preference. Never empty. */
  readonly addresses: readonly string[];
  /** Unix time in milliseconds. */
  readonly startedAt: number;
}

/** Additional state reported by masters. */
export interface MasterReport {
  readonly network: OverlayNetwork;
  /** Set while this master is the leader. */
  readonly leading: { readonly epoch: number; readonly registry: Registry; readonly tunnel: Tunnel } | undefined;
  readonly problem: string | undefined;
  /** Returns this master's lane while another master may be allocating too. */
  readonly lane?: () => Lane | undefined;
}

/** Gossip statistics. */
export interface GossipReport extends MemberCounts {
  readonly counts: Readonly<TransportCounts>;
  readonly pendingRumors: number;
  readonly slowness: number;
  readonly hasNameConflict: boolean;
  /** The IDs of the nodes that are too old to gossip with this node. */
  readonly outdated: readonly string[];
}

/** The means to sign and publish this node's tunnel key, and to verify the keys of its peers. */
export interface TunnelKeyAccess {
  readonly identity: IdentityKey;
  readonly identities: Pick<Identities, "check" | "pin" | "list">;
}

/**
 * Provides cluster state from either gossip or a nodes file. Agent features depend only on this interface, so they work
 * with both.
 */
export interface ClusterSource {
  readonly self: OwnNode;
  /** Describes the source for display. */
  readonly origin: string;
  readonly facts: NodeFacts;
  /** Records that every node stores durably. A static cluster does not replicate them. */
  readonly definition: ClusterDefinition;
  readonly drains: Drains;
  readonly taskLinks: TaskLinks;
  /** Undefined for a static cluster. */
  readonly masters?: MasterControl;
  /** Set on a host that was migrated from DC/OS. */
  readonly dcos?: DcosCluster | undefined;
  /** Layer 7 pool definitions. */
  readonly pools: PoolDocuments;
  /** Authenticated requests between nodes. In a static cluster, a node can call only itself. */
  readonly rpc: Rpc;
  /** Node identities and cluster secrets. Absent in a static cluster. */
  readonly trust?: Pick<NodeTrust, "commands">;
  /** Absent in a static cluster. */
  readonly tunnelKeys?: TunnelKeyAccess;
  /** Absent in a static cluster. */
  readonly nat?: Pick<NatPaths, "own" | "paths">;
  /** True once the initial sync is complete. Never reverts to false. */
  readonly isSettled: boolean;
  /** True while the cluster's facts arrive for the first time. Absent in a static cluster. */
  readonly isLoading?: boolean;
  /** Absent in a static cluster. */
  readonly savedView?: SavedView;
  /** False while this node's tasks are still those of the previous run, because a task source has not responded. */
  readonly hasReadTasks: boolean;
  /** True while a backlog of facts, from a peer or a local task source, has not reached the view. */
  readonly hasBacklog: boolean;
  /** Number of reconciliation passes for this node's assignment. */
  readonly attempts: number;
  /**
   * Returns the same object until the cluster changes. Returns undefined if the cluster is not known yet, in which case
   * the agent leaves the kernel unchanged.
   */
  current(): KnownCluster | undefined;
  /** Describes the current error or pending step. Returns undefined if the source is healthy. */
  problem(): string | undefined;
  /** Returns the reason why the host has no usable address. `problem` can return the same message. */
  addressProblem?(): string | undefined;
  /** Undefined for a static cluster. */
  summary(): ClusterSummary | undefined;
  /** Returns the known gossip members, including this node. A static cluster returns only this node. */
  members(): Iterable<KnownMember>;
  /** Returns the IDs of the live members that have missed a gossip probe. Absent in a static cluster. */
  suspects?(): Iterable<string>;
  /** Returns a node's tunnel address if its kernel answers there. Absent in a static cluster. */
  probeTunnel?(id: string): Promise<string | undefined>;
  /** Returns the status of each task source. */
  taskSources(): readonly SourceReport[];
  /** Returns this node's running Docker containers and its stopped Compose containers, if `docker_tasks` is on. */
  containers(): readonly ContainerInspection[];
  /** Undefined for a static cluster. */
  gossip(): GossipReport | undefined;
  /** Undefined unless this node is a master in a gossip cluster. */
  master(): MasterReport | undefined;
  /**
   * Removes departed nodes from the cluster and releases their allocations. Works on any node. Rejects with a NetError
   * `busy` if a node's agent is alive. An operator's command must call `requireNotServing` first.
   */
  forget(ids: readonly string[]): Promise<void>;
  /** Registers a callback that runs asynchronously whenever the state above changes. */
  watch(onChange: () => void): void;
  /** Publishes the local problems that affect other nodes, most severe first. */
  publishProblems(problems: readonly NodeProblem[]): void;
  /** Updates this node's fact. An undefined value removes the field. */
  publishFields(fields: NodeFields): void;
  /** Reloads the source's configuration files. */
  reload(): void;
  /** Called after each reconciliation pass. */
  recordPass(outcome: PassOutcome): void;
  /** Set `leaving` for a permanent or long shutdown, to notify the other nodes immediately. */
  stop(leaving: boolean): Promise<void>;
}

export type NodeFields = { readonly [Field in keyof NodeBody]?: NodeBody[Field] | undefined };

import type { OverlayNetwork } from "../../cluster/allocation/network.ts";
import type { MasterControl } from "../../cluster/allocation/operations.ts";
import type { Registry } from "../../cluster/allocation/registry.ts";
import type { StatusOf } from "../../cluster/allocation/state-json.ts";
import type { Rpc } from "../../cluster/rpc/rpc.ts";
import type { DrainFact } from "../../facts/fact.ts";
import type { PoolBody } from "../../facts/kinds/pool.ts";
import type { Snapshot } from "../../facts/view.ts";
import type { MemberStatus } from "../../gossip/membership.ts";
import type { TransportCounts } from "../../gossip/transport.ts";
import type { PendingRetry } from "../../lib/retries.ts";
import type { Config } from "../config/config.ts";
import type { Contributors } from "../extension-point.ts";
import type { Finding } from "../health/finding.ts";
import { StateSlot } from "./state-slot.ts";

/** The agent's state and operations. Getters read from memory. Features add their state through a `StateSlot`. */
export interface ApiState {
  readonly features: Contributors;
  readonly config: Config;
  /** The current findings, most severe first. Without `all`, a missing finding does not prove health. */
  readonly findings: (extent?: "all") => readonly Finding[];
  /** Absent in a static cluster. */
  readonly trust?: TrustOperations | undefined;
  readonly rpc: () => Pick<Rpc, "call">;
  /** Returns Unix time in milliseconds. Used to calculate ages. */
  readonly now: () => number;
  /** The merged facts of the cluster. */
  readonly facts: () => Snapshot;
  readonly self: SelfState;
  /**
   * True once the initial sync has completed, and from then on. Until the sync completes, no node is considered dead.
   */
  readonly isSettled: () => boolean;
  /** All gossip members, including this node, in no particular order. A static cluster lists only this node. */
  readonly members: () => Iterable<MemberState>;
  /** Undefined unless this node is a master. */
  readonly master: () => MasterState | undefined;
  /** Undefined in a static cluster. */
  readonly masters?: () => MasterControl | undefined;
  /** Returns the overlay status that a node has published. */
  readonly statusOf: StatusOf;
  /** Undefined in a static cluster. */
  readonly gossip: () => GossipState | undefined;
  /** The latest version of each pool, including deleted pools, by name. */
  readonly pools: () => ReadonlyMap<string, Omit<PoolBody, "name">>;
  /**
   * Stores a JSON pool definition with the IDs of its selected nodes, or deletes the pool if `document` is undefined.
   * Rejects with a NetError.
   */
  readonly writePool: (name: string, document: string | undefined, nodes?: readonly string[]) => Promise<void>;
  /** Drains a node or task and returns the published fact. Throws a NetError `invalid`. */
  readonly drain: (target: DrainFact["body"]["target"], id: string) => DrainFact;
  /** Cancels a drain that this node created. */
  readonly undrain: (target: DrainFact["body"]["target"], id: string) => void;
  /** Failed operations that are being retried. */
  readonly unfinished: () => readonly PendingRetry[];
  /** The task sources that this node runs. */
  readonly sources: () => Iterable<SourceState>;
  /**
   * Removes decommissioned nodes. Releases their allocations, persists the change, and then removes the nodes from
   * gossip. Ignores unknown IDs.
   * Works on any node. Rejects with a NetError `busy` if a node is alive.
   */
  readonly forget: (ids: readonly string[]) => Promise<void>;
}

/** The source of `ApiState.findings`. */
export const FINDINGS_STATE = new StateSlot<Pick<ApiState, "findings">>("diagnosis");

/** This node. */
export interface SelfState {
  /** The owner ID in this node's facts. */
  readonly id: string;
  readonly name: string;
  readonly role: "master" | "agent";
  /** The underlay address in canonical form, without a port. */
  readonly address: string;
  /** The agent's start time, in Unix milliseconds. */
  readonly startedAt: number;
}

export interface MemberState {
  /** The node ID, which is also the gossip member name. */
  readonly id: string;
  /** The gossip endpoint, such as `10.0.0.1:62501`. */
  readonly address: string;
  readonly status: MemberStatus;
  /**
   * Time of the last status change, in Unix milliseconds. If the status is `remembered`, this is the time at which the
   * previous run of the agent saved its state.
   */
  readonly since: number;
}

/** State that only masters have. */
export interface MasterState {
  /** The overlay configuration in effect. */
  readonly network: OverlayNetwork;
  /** Set while this master is the leader. */
  readonly leading: { readonly epoch: number; readonly registry: Registry } | undefined;
  /** An error message if this master cannot lead or its configuration is not in effect. */
  readonly problem: string | undefined;
}

export interface GossipState {
  readonly counts: Readonly<TransportCounts>;
  /** Number of updates that are still being broadcast. */
  readonly pendingRumors: number;
  /** The factor by which gossip currently extends its timeouts, from 1 to 9. */
  readonly slowness: number;
  /** Total number of facts rejected because they were malformed or had the wrong owner. */
  readonly refusedFacts: number;
  /** Total number of facts and members rejected for exceeding a limit (`refused` events). */
  readonly overLimit: number;
  /** Total number of packets from another node that uses this node's ID (`conflict` events). */
  readonly nameConflicts: number;
  /** True while another node uses this node's ID. */
  readonly hasNameConflict: boolean;
}

/** A task source, such as `file`, `docker` or `mesos-agent`. */
export interface SourceState {
  readonly name: string;
  /** The current number of tasks. */
  readonly tasks: number;
  /** The current error, if any. */
  readonly problem: string | undefined;
}

/** Commands for cluster secrets and node identities. */
export interface TrustOperations {
  report(): object;
  rejection(): { readonly said: string; readonly remedy: string } | undefined;
  rotate(): Promise<void>;
  remove(node: string, force: boolean): Promise<void>;
  trust(node: string, publicKey: string): Promise<void>;
}

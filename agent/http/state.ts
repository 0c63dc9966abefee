import type { MasterControl } from "../../cluster/allocation/operations.ts";
import type { StatusOf } from "../../cluster/allocation/state-json.ts";
import type { OperatorChanges } from "../../cluster/definition/changes/changes.ts";
import type { StoredPool } from "../../cluster/definition/kinds/pool.ts";
import type { PoolDocuments } from "../../cluster/definition/pool-documents.ts";
import type { Rpc } from "../../cluster/rpc/rpc.ts";
import type { ServingSource } from "../../cluster/serving.ts";
import type { ClusterSource, OwnNode } from "../../cluster/source.ts";
import type { SecretReport } from "../../cluster/trust/commands.ts";
import type { Drains } from "../../cluster/view/drains.ts";
import type { Snapshot } from "../../facts/view.ts";
import type { SourceReport } from "../../inventory/local/sources.ts";
import type { PendingRetry } from "../../lib/scheduling/retries.ts";
import type { Config } from "../config/config.ts";
import type { Contributors } from "../extension-point.ts";
import type { Finding } from "../health/finding.ts";
import { StateSlot } from "./state-slot.ts";

/** The agent's state and operations. Getters read from memory. Features add their state through a `StateSlot`. */
export interface ApiState extends Pick<ClusterSource, "members" | "master" | "gossip" | "forget"> {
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
  /** The evidence for `requireNotServing`. */
  readonly serving: () => ServingSource;
  readonly self: SelfState;
  /**
   * True once the initial sync has completed, and from then on. Until the sync completes, no node is considered dead.
   */
  readonly isSettled: () => boolean;
  /** Undefined in a static cluster. */
  readonly masters?: () => MasterControl | undefined;
  /** Returns the overlay status that a node has published. */
  readonly statusOf: StatusOf;
  /** The latest version of each pool, including deleted pools, by name. */
  readonly pools: () => ReadonlyMap<string, StoredPool>;
  /**
   * Stores a JSON pool definition with the IDs of its selected nodes, or deletes the pool if `document` is undefined.
   * Rejects with a NetError.
   */
  readonly writePool: PoolDocuments["write"];
  readonly openChange: OperatorChanges["open"];
  readonly drains: () => Pick<Drains, "add" | "cancel">;
  /** Failed operations that are being retried. */
  readonly unfinished: () => readonly PendingRetry[];
  /** The task sources that this node runs. */
  readonly sources: () => Iterable<SourceReport>;
}

/** The source of `ApiState.findings`. */
export const FINDINGS_STATE = new StateSlot<Pick<ApiState, "findings"> & { expire?(): void }>("findings");

export interface SelfState extends Pick<OwnNode, "id" | "name" | "role" | "startedAt"> {
  /** The underlay address in canonical form, without a port. */
  readonly address: string;
}

/** Commands for cluster secrets and node identities. */
export interface TrustOperations {
  report(): SecretReport;
  rejection(): { readonly reason: string; readonly remedy: string } | undefined;
  rotate(): Promise<void>;
  remove(node: string): Promise<void>;
  trust(node: string, publicKey: string): Promise<void>;
}

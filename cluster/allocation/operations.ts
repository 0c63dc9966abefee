import type { EngineName } from "./open-store.ts";
import type { NodeRecord } from "./registry.ts";

/** The state of the masters, as seen from any node. */
export interface MastersReport {
  readonly hasMaster: boolean;
  readonly engine?: EngineName;
  /** Set if masters are reachable, but the engine has elected none of them. */
  readonly areAllWaiting?: boolean;
  /** Nodes whose addresses are routed to the node named `holder`. */
  readonly conflicts: readonly {
    readonly node: string;
    readonly name: string;
    readonly isAlive: boolean;
    readonly holder: string;
    readonly addresses: readonly string[];
  }[];
}

export interface MasterControl {
  readonly commands: MasterOperations;
  report(): MastersReport;
  /** Returns the stored allocations by node ID, including the allocations of nodes that gossip has expired. */
  allocatedNodes(): ReadonlyMap<string, NodeRecord>;
}

/** The allocation store and its masters. */
export interface StoreStatus {
  /** `file`, or an engine's URL with its password redacted. */
  readonly store: string;
  /** IDs of the reachable masters. */
  readonly masters: readonly string[];
  /** Omitted while the cluster has no leader. */
  readonly leader?: string | undefined;
  /** Why the master that responded cannot lead or apply the configuration. */
  readonly problem?: string | undefined;
}

/** Operator commands. Each command works on any node, takes node IDs, and rejects with a NetError. */
export interface MasterOperations {
  status(): Promise<StoreStatus>;
  promote(node: string): Promise<StoreStatus>;
  demote(node: string): Promise<StoreStatus>;
  moveStore(store: string): Promise<StoreStatus>;
  /** Resolves an allocation conflict, and returns the node's new subnets. */
  renumber(node: string): Promise<{ readonly subnets: readonly string[] }>;
}

import { StateSlot } from "../../agent/http/state-slot.ts";
import type { Repair } from "../../agent/status/status-file.ts";

/** The result of applying the cluster's networks to this node. */
export interface ReconciliationStatus {
  /** The end of the last successful reconciliation pass. */
  readonly lastSuccess?: string;
  /** The error message if the last pass failed. */
  readonly failure?: string;
  readonly failuresInARow: number;
  readonly warnings: readonly string[];
  readonly mtu?: { readonly bytes: number; readonly reason: string };
  readonly overlays: readonly string[];
  readonly counts: {
    readonly peers: number;
    readonly passes: number;
    /** The number of kernel objects and CNI files created, updated or removed. */
    readonly changes: number;
    /** The number of changes that corrected drift. */
    readonly repairs: number;
  };
  /** The last repairs, newest first. */
  readonly repaired: readonly Repair[];
}

declare module "../../agent/status/status-file.ts" {
  interface AgentStatus extends ReconciliationStatus {}
}

export const RECONCILIATION_STATUS = new StateSlot<ReconciliationStatus>("overlay");

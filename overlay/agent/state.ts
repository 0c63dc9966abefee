import { StateSlot } from "../../agent/http/state-slot.ts";
import type { Repair } from "../../agent/status/status-file.ts";
import type { ControllerStatus } from "../../lib/scheduling/controller.ts";
import type { NetworksState } from "../api/networks.ts";
import type { OverlayMetrics } from "../metric.ts";

/** The state of the overlay on this node. */
export interface OwnOverlayState {
  /** Number of times the assignment was applied to the kernel. */
  readonly attempts: number;
  readonly metrics: Readonly<OverlayMetrics>;
  readonly loop: ControllerStatus;
  /** The error and suggested fix if the last reconciliation pass failed. */
  readonly failure?: { readonly reason: string; readonly remedy?: string };
  /** Conflicts, and parts of the overlay definition that this node cannot apply. */
  readonly warnings: readonly string[];
  /** Recent drift repairs, newest first. */
  readonly repaired: readonly Repair[];
  /** The path of each repaired sysctl, keyed by its entry in `repaired`. */
  readonly repairedSysctls?: ReadonlyMap<string, string>;
}

export const OVERLAY_STATE = new StateSlot<OwnOverlayState>("overlay");
export const NETWORKS_STATE = new StateSlot<NetworksState>("network");

import { StateSlot } from "../../../agent/http/state-slot.ts";
import type { CanaryMonitor } from "../monitor.ts";
import type { CanaryReport } from "../report.ts";

/** The canary's state for the API, metrics and findings. */
export const CANARY = new StateSlot<{
  report(): CanaryReport;
  readonly monitor: Pick<CanaryMonitor, "failures" | "attempts">;
  /** The error if the canary cannot be attached. */
  problem(): string | undefined;
}>("canary");

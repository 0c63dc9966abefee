import { StateSlot } from "../../api/state-slot.ts";
import type { CanaryState } from "../../diagnosis/canary/report.ts";

export const CANARY = new StateSlot<CanaryState>();
